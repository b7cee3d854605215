"""``odradek log scrub``, ``give-up`` and ``set-aside``, which have running brokers deal with damaged records."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.connection.presence import no_topics
from odradek.cli.replicas.log_dirs import chosen_brokers
from odradek.cli.replicas.reassignment_files import names
from odradek.cli.replicas.reassignments import current_replicas
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import note, rows, say, warn
from odradek.client.admin.damage import damaged, unchecked
from odradek.client.admin.hanging_transactions import hanging_transactions
from odradek.client.admin.log_dirs import TIMEOUT_MS, describe_log_dirs, held_back_on
from odradek.client.admin.records import give_up_records
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse, SetAsideFile
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, MissingCopy, UndecidedTransaction
from odradek.reporting.plurals import counted
from odradek.timer.polling import wait_until

_GIVE_UP_MS = 600_000
_ELECTION_MS = 60_000
_LOOK_MS = 250

_Missing = dict[int, dict[TopicPartition, MissingCopy]]


@click.command("scrub")
@bootstrap_option
@click.option("--broker-list", metavar="0,1,2", help="Only the brokers with these ids.")
@click.option("--topic", "topics", multiple=True, help="Only replicas of this topic; may be repeated.")
@click.option("--wait-ms", default=0, type=Milliseconds(0), help="Wait up to this long for the result.")
def scrub(bootstrap_server: str, broker_list: str | None, topics: tuple[str, ...], wait_ms: int) -> None:
    """Have running brokers check their replicas for damage now, at odradek.log.scrub.bytes.per.second.

    With --wait-ms, it lists the damage that has not been repaired yet, and exits with 1 if there is any, or if a
    replica has not been checked completely. Requires Describe and Alter on the cluster.
    """
    with cluster(bootstrap_server) as client:
        metadata = client.metadata(list(topics) or None)
        if missing := [name for name in topics if name not in metadata.topics or metadata.topics[name].error]:
            raise CommandError(no_topics(missing))
        named = [TopicPartition(name, number) for name in topics for number in metadata.topics[name].partitions]
        brokers = chosen_brokers(client, broker_list)
        answers = {broker: _ask_of_scrub(client, broker, named or None, starts=True) for broker in brokers}
        skipped = [
            f"broker {broker} is Apache Kafka or an earlier release, which has no scrub"
            for broker, answer in answers.items()
            if answer.scrub_age_ms < 0
        ]
        answers = {broker: answer for broker, answer in answers.items() if answer.scrub_age_ms >= 0}
        if not answers:
            raise CommandError("; ".join(["no broker has started a scrub", *skipped]))
        if broker_list is None:
            hosts = {n for topic in metadata.topics.values() for p in topic.partitions.values() for n in p.replicas}
            skipped += [f"broker {broker} is not running" for broker in sorted(hosts - metadata.brokers.keys())]
        if not wait_ms:
            for reason in skipped:
                warn(f"{reason}, so its replicas are not checked")
            note(f"Started a scrub on {counted(len(answers), 'broker')}; `odradek cluster health` shows what it finds.")
            return

        first = dict(answers)

        def has_finished() -> bool:
            for broker in [broker for broker, answer in answers.items() if answer.scrub_pending]:
                answers[broker] = _ask_of_scrub(client, broker, [], starts=False)
            return not any(answer.scrub_pending for answer in answers.values())

        wait_until(has_finished, client.clock, wait_ms, _LOOK_MS)
    found = [each for each in damaged(metadata, answers) if not topics or each.partition.topic in topics]
    if found:
        table = [[*each.partition, each.broker, each.first_offset, each.last_offset, each.reason] for each in found]
        rows(["TOPIC", "PARTITION", "BROKER", "FIRST-OFFSET", "LAST-OFFSET", "REASON"], table)
    directories = [(broker, each) for broker, answer in answers.items() for each in answer.results]
    if down := [f"{each.log_dir} of broker {broker}" for broker, each in directories if each.error_code]:
        raise CommandError(f"the result is not certain for log directories that have failed or hang: {', '.join(down)}")
    if pending := sum(answer.scrub_pending for answer in answers.values()):
        raise CommandError(f"the scrub goes on, with {counted(pending, 'segment')} left")
    skipped += [f"broker {n} has restarted" for n in first if first[n].scrub_started_ms != answers[n].scrub_started_ms]
    if skipped := skipped + unchecked(answers, topics):
        raise CommandError(f"the scrub is incomplete: {'; '.join(skipped)}")
    if found:
        raise CommandError(f"{counted(len(found), 'damaged range')} not repaired yet")
    note("The scrub has finished, and no damage is left.")


def _ask_of_scrub(
    client: ClusterClient, broker: int, partitions: list[TopicPartition] | None, *, starts: bool
) -> DescribeLogDirsResponse:
    response = describe_log_dirs(client, broker, partitions, TIMEOUT_MS, include_damage=True, start_scrub=starts)
    check_code(response.error_code, None, f"scrub on broker {broker}")
    return response


@click.command("give-up")
@click.argument("partition", metavar="[TOPIC:PARTITION]", required=False)
@bootstrap_option
@click.option("--force", is_flag=True, help="Even if a replica or the remote store cannot be reached.")
@click.option(
    "--missing",
    is_flag=True,
    help="In place of TOPIC:PARTITION, give up every partition whose only copy is missing, lacks its end or lacks its "
    "journal, including the internal ones. They start with the records that are left. The brokers must be running.",
)
def give_up(partition: str | None, bootstrap_server: str, force: bool, missing: bool) -> None:
    """Give up the damaged or missing records of a partition that no replica has, so that consumers can continue.

    The records are lost; damaged bytes are kept in .salvaged files. Whatever another copy has is repaired instead.
    It exits with 1 and names the transactions whose outcome it has lost, or that stay open without a coordinator.
    Requires Delete on the topic, and Read to find the open transactions.
    """
    if missing == (partition is not None):
        raise CommandError("specify exactly one of TOPIC:PARTITION and --missing", exit_code=2)
    match = re.fullmatch(r"([^:]+):([0-9]{1,9})", partition or "")
    if match is None and not missing:
        raise CommandError(f"{partition!r} is not TOPIC:PARTITION", exit_code=2)
    with cluster(bootstrap_server) as client:
        if match is None:
            asked = GiveUp(is_for_missing=True)
            if found := _missing_copies(client, client.brokers(), asked):
                _give_up_missing(client, found, asked)
            else:
                note("Nothing was given up: no running broker lacks the only copy of a partition.")
            return
        tp = TopicPartition(match[1], int(match[2]))
        asked, found = GiveUp(topic=tp.topic, partition=tp.partition, is_forced=force), {}
        replicas = current_replicas(client, [tp])[tp]  # names one that does not exist
        leader = client.metadata([tp.topic]).topics[tp.topic].partitions[tp.partition].leader
        if leader < 0:
            found = _missing_copies(client, client.brokers().keys() & replicas, asked)
        else:  # Kafka's controller keeps a leader that lacks its log
            with suppress(CommandError):  # giving up damage needs no right on the cluster
                found = _missing_copies(client, [leader], asked)
        if found:
            _give_up_missing(client, found, asked)
        else:
            _give_up_damage(client, tp, asked)


def _missing_copies(client: ClusterClient, brokers: Iterable[int], asked: GiveUp) -> _Missing:
    """The only copies that these brokers lack, as far as they are `asked` for."""
    found: _Missing = {}
    for broker in sorted(brokers):
        for each in held_back_on(client, broker).missing:
            if asked.is_for_missing or (each.topic, each.partition) == (asked.topic, asked.partition):
                found.setdefault(broker, {})[TopicPartition(each.topic, each.partition)] = each
    return found


def _give_up_missing(client: ClusterClient, by_broker: _Missing, asked: GiveUp) -> None:
    for broker, found in by_broker.items():
        outcome = give_up_records(partial(client.call_broker, broker, timeout_ms=_ELECTION_MS), asked) or GivenUp()
        check_code(outcome.error_code, None, f"the partitions of broker {broker}")
        say(f"Gave up the missing records of {names(found)}.", broker=broker, given_up=list(map(str, sorted(found))))
    given_up = {tp: each for found in by_broker.values() for tp, each in found.items()}
    if unsure := [tp for tp, each in given_up.items() if not each.knows_end]:
        warn(
            f"Offsets of {names(unsure)} may be reused: without the journal, a broker may not know how far a log has "
            "reached. Check the committed offsets of their groups, which would skip new records."
        )

    def are_led() -> bool:
        topics = client.metadata().topics.values()
        unled = ((topic.name, number) for topic in topics for number, it in topic.partitions.items() if it.leader < 0)
        return given_up.keys().isdisjoint(unled) and not _missing_copies(client, by_broker, asked)

    if not wait_until(are_led, client.clock, _ELECTION_MS):
        raise CommandError("some of these partitions have no leader yet; see `odradek cluster health`")
    undecided = [each for broker in by_broker for each in held_back_on(client, broker).undecided]
    affected = list(given_up)
    if any(tp.topic == TRANSACTION_TOPIC for tp in given_up):  # a lost coordinator writes no markers
        topics = client.metadata().topics.values()
        affected = [
            TopicPartition(it.name, n) for it in topics for n, each in it.partitions.items() if each.leader >= 0
        ]
    _check_transactions(client, affected, [each for each in undecided if (each.topic, each.partition) in given_up])


def _give_up_damage(client: ClusterClient, tp: TopicPartition, asked: GiveUp) -> None:
    outcome = give_up_records(partial(client.call_leader, *tp, timeout_ms=_GIVE_UP_MS), asked)
    if outcome is None:
        raise CommandError(f"the leader of {tp} is Apache Kafka or an earlier release, which cannot give offsets up")
    if outcome.offsets:
        found = [[*tp, each.start, each.end - 1] for each in outcome.offsets]
        rows(["TOPIC", "PARTITION", "FIRST-OFFSET", "LAST-OFFSET"], found)
    if outcome.error_code:
        for each in outcome.undecided:
            warn(_lost_outcome(each))
    if outcome.error_code == ErrorCode.REPLICA_NOT_AVAILABLE:
        raise CommandError(f"{tp}: {outcome.error_message}; get that copy online, or give it up too with --force")
    if outcome.error_code:
        raise CommandError(f"{tp}: {describe(outcome.error_code, outcome.error_message or None)}")
    if is_outcome_unknown():
        note(f"This report may lack offsets that were given up; see the log of the leader of {tp}.")
    elif not outcome.offsets:
        note(f"Nothing was given up: the leader of {tp} has no damage, or has repaired it.")
    _check_transactions(client, [tp], outcome.undecided)


def _check_transactions(
    client: ClusterClient, partitions: Iterable[TopicPartition], undecided: Iterable[UndecidedTransaction]
) -> None:
    """Raise `CommandError` for the transactions whose outcome is lost, and for those that hold consumers back."""
    problems = [_lost_outcome(each) for each in undecided]
    try:
        problems += [
            f"the transaction of producer {it.producer_id} holds back read_committed consumers of {tp}, and no "
            "coordinator reports it; it may have been committed, but only an abort can end it: `odradek transactions "
            f"abort --topic {tp.topic} --partition {tp.partition} --start-offset {it.current_txn_start_offset}`"
            for tp, it in hanging_transactions(client, sorted(partitions))
        ]
    except CommandError as error:
        problems.append(f"the check for hanging transactions has failed: {error}")
    if problems:
        raise CommandError("; ".join(problems))


def _lost_outcome(lost: UndecidedTransaction) -> str:
    name = (
        f"the transaction of producer {lost.producer_id} at offset {lost.first_offset} of {lost.topic}-{lost.partition}"
    )
    if lost.is_aborted:
        return (
            f"{name} counts as aborted, since its marker may be lost; if it was committed, read its records as "
            "read_uncommitted and produce them again"
        )
    return f"{name} may have lost its marker, and then takes the outcome of that producer's next transaction"


@click.command("set-aside")
@bootstrap_option
@click.option("--broker-list", metavar="0,1,2", help="Only the brokers with these ids.")
@click.option("--topic", "topics", multiple=True, help="Only replicas of this topic; may be repeated.")
@click.option("--remove", is_flag=True, help="Delete the files. They may be the last copies of their records.")
def set_aside(bootstrap_server: str, broker_list: str | None, topics: tuple[str, ...], remove: bool) -> None:
    """List the .salvaged files, in which replicas keep records that they have not got back, or remove them.

    Requires Describe on the cluster, and Alter with --remove.
    """
    found: list[tuple[int, SetAsideFile]] = []
    with cluster(bootstrap_server) as client:
        metadata = client.metadata(list(topics) or None)
        if missing := [name for name in topics if name not in metadata.topics or metadata.topics[name].error]:
            raise CommandError(no_topics(missing))
        hosts = {n for topic in metadata.topics.values() for p in topic.partitions.values() for n in p.replicas}
        unlisted = [] if broker_list else [f"broker {each}" for each in sorted(hosts - metadata.brokers.keys())]
        try:
            for broker in chosen_brokers(client, broker_list):
                answer = _ask_of_files(client, broker)
                unlisted += [f"{each.log_dir} of broker {broker}" for each in answer.results if each.error_code]
                files = [each for each in answer.set_aside if not topics or each.topic in topics]
                if remove and files:
                    left = {each.path for each in _ask_of_files(client, broker, files).set_aside}
                    files = [each for each in files if each.path not in left]
                found += [(broker, each) for each in files]
        finally:
            if found:
                table = [[each.topic, each.partition, broker, each.size, each.path] for broker, each in found]
                rows(["TOPIC", "PARTITION", "BROKER", "BYTES", "FILE"], table)
    if unlisted:
        warn(f"the files of these cannot be reached: {', '.join(unlisted)}")
    total = f"{counted(len(found), 'file')} of {decimal(sum(each.size for _, each in found))}"
    note("Nothing is set aside." if not found else f"Removed {total}." if remove else f"Set aside: {total}.")


def _ask_of_files(client: ClusterClient, broker: int, unwanted: Sequence[SetAsideFile] = ()) -> DescribeLogDirsResponse:
    response = describe_log_dirs(client, broker, [], TIMEOUT_MS, include_damage=True, remove_set_aside=list(unwanted))
    check_code(response.error_code, None, f"the log directories of broker {broker}")
    return response
