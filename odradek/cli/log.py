"""``odradek log``: dump and verify log files, and have running brokers scrub, give up or list what is damaged."""

from __future__ import annotations

import contextlib
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.connection.presence import no_topics
from odradek.cli.log_decoders import offsets_decoder, share_state_decoder, transaction_log_decoder
from odradek.cli.replicas.log_dirs import TIMEOUT_MS, chosen_brokers, held_back_on
from odradek.cli.replicas.reassignment_files import names
from odradek.cli.replicas.reassignments import current_replicas
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import is_for_people, item, line, note, output_option, rows, say, warn
from odradek.client.admin.damage import damaged, unchecked
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.log.errors import LogError
from odradek.log.files.names import LOG_SUFFIX
from odradek.log.tools.dump import DumpOptions, dump_file, format_item
from odradek.log.tools.unreplayed import find_unreplayed
from odradek.log.tools.verify import Severity, Verifier, is_log_directory, log_bytes
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import DeleteRecordsRequest
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    SetAsideFile,
)
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, carried, tags_of
from odradek.platform import IS_WINDOWS
from odradek.platform.files import long_path, plain_path
from odradek.reporting.plurals import counted
from odradek.timer.polling import wait_until

DECODERS = {"offsets": offsets_decoder, "transactions": transaction_log_decoder, "share": share_state_decoder}
_GIVE_UP_MS = 600_000
_ELECTION_MS = 60_000
_LOOK_MS = 250


class _LogPath(click.Path):
    """Converts a path to its long form on Windows, where the folders of some topics can be reached only that way."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return super().convert(long_path(value) if IS_WINDOWS else value, param, ctx)


@click.group("log")
def command() -> None:
    """Dump and verify log files, and deal with damage."""


@command.command("dump")
@click.argument("files", nargs=-1, required=True, type=_LogPath(exists=True, dir_okay=False, path_type=Path))
@click.option("--deep-iteration", is_flag=True, help="Show the records of each batch.")
@click.option("--print-data-log", is_flag=True, help="Show keys and payloads too; implies --deep-iteration.")
@click.option(
    "--offsets-decoder", "decoder", flag_value="offsets", help="Decode the records as those of __consumer_offsets."
)
@click.option(
    "--transaction-log-decoder",
    "decoder",
    flag_value="transactions",
    help="Decode the records as those of __transaction_state.",
)
@click.option(
    "--share-group-state-decoder",
    "decoder",
    flag_value="share",
    help="Decode the records as those of __share_group_state.",
)
@click.option("--skip-record-metadata", is_flag=True, help="Show only the key and payload of each record.")
@click.option("--index-sanity-check", is_flag=True, help="Run only the index checks that a broker runs at startup.")
@click.option("--verify-index-only", is_flag=True, help="Show only the index entries that do not match the log.")
@click.option("--max-bytes", type=click.IntRange(0), help="Read at most this many bytes of each .log file.")
@output_option
def dump(
    files: tuple[Path, ...],
    deep_iteration: bool,
    print_data_log: bool,
    decoder: str | None,
    skip_record_metadata: bool,
    index_sanity_check: bool,
    verify_index_only: bool,
    max_bytes: int | None,
) -> None:
    """Show the content of segments, indexes, producer snapshots, checkpoints and metadata files.

    The output has the format of kafka-dump-log. The exit code is 1 if a file cannot be parsed or does not match its
    segment.
    """
    options = DumpOptions(
        deep=deep_iteration or print_data_log or decoder is not None,
        print_data=print_data_log or decoder is not None,
        skip_record_metadata=skip_record_metadata,
        index_sanity_check=index_sanity_check,
        verify_index_only=verify_index_only,
        max_bytes=max_bytes,
        decoder=DECODERS[decoder] if decoder is not None else None,
    )
    problems = False
    with suppress(OSError, LogError):  # the dump reports a file that cannot be read
        for found in find_unreplayed(dict.fromkeys(path.parent for path in files if path.suffix == LOG_SUFFIX)):
            click.echo(f"{plain_path(str(found.directory))} {found.message}", err=True)
    for path in files:
        line(f"Dumping {plain_path(str(path))}")
        try:
            for each in dump_file(path, options):
                problems = problems or each.kind == "problem"
                item(format_item(each), {"file": plain_path(str(path)), "kind": each.kind, **each.fields})
        except (ValueError, LogError, OSError) as error:
            problems = True
            if is_for_people():
                click.echo(f"{path}: {error}", err=True)
            else:
                item("", {"file": plain_path(str(path)), "kind": "problem", "text": str(error)})
    if problems:
        sys.exit(1)


@command.command("verify")
@click.argument("directory", type=_LogPath(exists=True, file_okay=False, path_type=Path))
@click.option("--shallow", is_flag=True, help="Check batches only, not the records in them.")
@click.option("--quiet", is_flag=True, help="Show errors only.")
@output_option
def verify(directory: Path, shallow: bool, quiet: bool) -> None:
    """Check a log directory or a partition directory without changing it.

    It finds all that a broker's scrub finds: wrong checksums, offsets, leader epochs and indexes, and lost segments.
    It also checks records, producer snapshots and checkpoints. The exit code is 0 without errors, 1 with errors, and 2
    if the directory cannot be read or holds no logs. While a broker is running on the directory, active
    segments can show false errors.
    """
    if not is_log_directory(directory):
        raise CommandError(f"{directory} is neither a log directory nor a partition directory", exit_code=2)
    counts = dict.fromkeys(Severity, 0)
    try:
        with _Progress(directory, enabled=is_for_people()) as progress:
            verifier = Verifier(deep=not shallow, progress=progress.advance)
            for finding in verifier.verify(directory):
                counts[finding.severity] += 1
                if quiet and finding.severity is not Severity.ERROR:
                    continue
                with progress.hidden():
                    item(
                        f"{finding.severity}: {finding.path}: {finding.message}",
                        {"severity": finding.severity, "path": finding.path, "message": finding.message},
                    )
    except OSError as error:
        raise CommandError(f"cannot read {error.filename or directory}: {error.strerror}", exit_code=2) from error
    totals = verifier.totals
    names = ("partitions", "segments", "batches", "records", "bytes")
    item(
        f"{counted(totals.partitions, 'partition')}, {counted(totals.segments, 'segment')}, "
        f"{counted(totals.batches, 'batch', 'batches')}, {counted(totals.records, 'record')}, "
        f"{counted(totals.bytes, 'byte')}: {counted(counts[Severity.ERROR], 'error')}, "
        f"{counted(counts[Severity.WARNING], 'warning')}, {counted(counts[Severity.NOTE], 'note')}",
        {"totals": {name: getattr(totals, name) for name in names}, **{f"{name}s": n for name, n in counts.items()}},
    )
    if counts[Severity.ERROR]:
        sys.exit(1)


class _Progress:
    """A progress bar on standard error when that is a terminal, and nothing otherwise."""

    def __init__(self, directory: Path, *, enabled: bool) -> None:
        self._directory = directory
        self._enabled = enabled and sys.stderr.isatty()

    def __enter__(self) -> _Progress:
        if self._enabled:
            from odradek.cli.terminal.progress import byte_bar

            self._bar = byte_bar()
            self._task = self._bar.add_task("verify", total=log_bytes(self._directory))
            self._bar.start()
        return self

    def __exit__(self, *exception: object) -> None:
        if self._enabled:
            self._bar.stop()

    def advance(self, size: int) -> None:
        if self._enabled:
            self._bar.advance(self._task, size)

    @contextlib.contextmanager
    def hidden(self) -> Iterator[None]:
        """What is written meanwhile stands above the bar."""
        if self._enabled:
            self._bar.stop()
        yield
        if self._enabled:
            self._bar.start()


@command.command("scrub")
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
        named = [
            DescribableLogDirTopic(topic=name, partitions=list(metadata.topics[name].partitions)) for name in topics
        ]
        start = DescribeLogDirsRequest(topics=named or None, include_damage=True, start_scrub=True)
        answers = {broker: _ask_of_scrub(client, broker, start) for broker in chosen_brokers(client, broker_list)}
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
                answers[broker] = _ask_of_scrub(client, broker, DescribeLogDirsRequest(topics=[], include_damage=True))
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


def _ask_of_scrub(client: ClusterClient, broker: int, request: DescribeLogDirsRequest) -> DescribeLogDirsResponse:
    response: DescribeLogDirsResponse = client.call_broker(broker, request, TIMEOUT_MS)
    check_code(response.error_code, None, f"scrub on broker {broker}")
    return response


@command.command("give-up")
@click.argument("partition", metavar="[TOPIC:PARTITION]", required=False)
@bootstrap_option
@click.option("--force", is_flag=True, help="Also while a replica or the remote store cannot be reached.")
@click.option(
    "--missing",
    is_flag=True,
    help="In place of TOPIC:PARTITION, give up every partition whose log is missing on all its in-sync replicas, "
    "including the internal ones. They start with what other replicas have, or empty. The brokers must be running.",
)
def give_up(partition: str | None, bootstrap_server: str, force: bool, missing: bool) -> None:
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
        outcome = carried(client.call_leader(*tp, request, _GIVE_UP_MS), GivenUp)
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


@command.command("set-aside")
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
    request = DescribeLogDirsRequest(topics=[], include_damage=True, remove_set_aside=list(unwanted))
    response: DescribeLogDirsResponse = client.call_broker(broker, request, TIMEOUT_MS)
    check_code(response.error_code, None, f"the log directories of broker {broker}")
    return response
