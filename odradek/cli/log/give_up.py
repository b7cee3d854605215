"""``odradek log give-up``: records without a good copy are dropped, so that their partitions can go on."""

from __future__ import annotations

import re

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.replicas.log_dirs import held_back_on
from odradek.cli.replicas.reassignment_files import names
from odradek.cli.replicas.reassignments import current_replicas
from odradek.cli.terminal.output import note, rows, say
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.dev.polling import wait_until
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import DeleteRecordsRequest
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, carried, tags_of

_TIMEOUT_MS = 600_000
_ELECTION_MS = 60_000


@click.command("give-up")
@click.argument("partition", metavar="[TOPIC:PARTITION]", required=False)
@bootstrap_option
@click.option("--force", is_flag=True, help="Also while a replica or the remote store cannot be reached.")
@click.option(
    "--missing",
    is_flag=True,
    help="In place of TOPIC:PARTITION, give up every partition whose only copy is missing on its running broker, "
    "including the internal ones. They start with empty logs.",
)
def command(partition: str | None, bootstrap_server: str, force: bool, missing: bool) -> None:
    """Give up the damaged offsets of a partition that no replica has intact, so that consumers can continue.

    Their records are lost; the damaged bytes are kept in .salvaged files. Whatever another copy has is repaired
    instead. Requires Delete on the topic.
    """
    if missing == (partition is not None):
        raise CommandError("specify exactly one of TOPIC:PARTITION and --missing", exit_code=2)
    if partition is not None:
        _give_up_damage(partition, bootstrap_server, force)
        return
    with cluster(bootstrap_server) as client:
        _give_up_missing(client)


def _give_up_missing(client: ClusterClient) -> None:
    def missing_on(broker: int) -> list[TopicPartition]:
        return [TopicPartition(each.topic, each.partition) for each in held_back_on(client, broker).missing]

    by_broker = {broker: found for broker in sorted(client.brokers()) if (found := missing_on(broker))}
    if not by_broker:
        note("Nothing was given up: no running broker lacks the only copy of a partition.")
        return
    request = DeleteRecordsRequest(unknown_tags=tags_of(GiveUp(is_for_missing=True)))
    for broker, partitions in by_broker.items():
        outcome = carried(client.call_broker(broker, request, _ELECTION_MS), GivenUp) or GivenUp()
        check_code(outcome.error_code, None, f"the partitions of broker {broker}")
        say(f"Gave up the records of {names(partitions)}.", broker=broker, given_up=list(map(str, sorted(partitions))))
    given_up = {each for partitions in by_broker.values() for each in partitions}

    def are_led() -> bool:
        topics = client.metadata().topics.values()
        unled = ((topic.name, number) for topic in topics for number, it in topic.partitions.items() if it.leader < 0)
        return given_up.isdisjoint(unled) and not any(map(missing_on, by_broker))

    if not wait_until(are_led, client.clock, _ELECTION_MS):
        raise CommandError("some of these partitions have no leader yet; see `odradek cluster health`")


def _give_up_damage(partition: str, bootstrap_server: str, force: bool) -> None:
    match = re.fullmatch(r"([^:]+):([0-9]{1,9})", partition)
    if match is None:
        raise CommandError(f"{partition!r} is not TOPIC:PARTITION", exit_code=2)
    tp = TopicPartition(match[1], int(match[2]))
    request = DeleteRecordsRequest(
        unknown_tags=tags_of(GiveUp(topic=tp.topic, partition=tp.partition, is_forced=force))
    )
    with cluster(bootstrap_server) as client:
        current_replicas(client, [tp])  # names one that does not exist
        outcome = carried(client.call_leader(*tp, request, _TIMEOUT_MS), GivenUp)
    if outcome is None:
        raise CommandError(f"the leader of {tp} is Apache Kafka or an earlier release, which cannot give offsets up")
    if outcome.offsets:
        found = [[*tp, each.start, each.end - 1] for each in outcome.offsets]
        rows(["TOPIC", "PARTITION", "FIRST-OFFSET", "LAST-OFFSET"], found)
    if outcome.error_code == ErrorCode.REPLICA_NOT_AVAILABLE:
        raise CommandError(f"{tp}: {outcome.error_message}; bring that copy back, or give it up too with --force")
    if outcome.error_code:
        raise CommandError(f"{tp}: {describe(outcome.error_code, outcome.error_message or None)}")
    if is_outcome_unknown():
        note(f"This report may lack offsets that were given up; see the log of the leader of {tp}.")
    elif not outcome.offsets:
        note(f"Nothing was given up: the leader of {tp} has no damage, or has repaired it.")
