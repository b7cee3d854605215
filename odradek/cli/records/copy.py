"""``odradek copy SOURCE TARGET``: replay records into another topic, of this cluster or of another."""

from __future__ import annotations

import contextlib
import functools
import signal
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

import click

from odradek.cli.connection.client import bootstrap_option, cluster, failures_reported
from odradek.cli.connection.other_cluster import OtherCluster, other_cluster, other_cluster_options
from odradek.cli.records.consuming.onlooker import Onlooker
from odradek.cli.records.consuming.ranges import Offsets
from odradek.cli.records.consuming.session import MEMBERS, Member, Session
from odradek.cli.records.consuming.subscription import Subscription
from odradek.cli.records.filter_options import chosen_filter, filter_options, judge
from odradek.cli.records.forwarding import Forwarding
from odradek.cli.records.range_options import check_range, chosen_range, range_options
from odradek.cli.records.schema_options import decoders, decoding_options
from odradek.cli.records.sender import CODECS, Sender, followed_partitioner, partitioner_option
from odradek.cli.records.timestamp_check import TimestampCheck
from odradek.cli.terminal.output import is_for_people, say, warn
from odradek.cli.terminal.signals import Interrupts
from odradek.client.admin.special_topics import is_saved
from odradek.client.errors import CommandError
from odradek.client.key_placement import KeySample, split_warning
from odradek.log.records.compression.codecs import codec_named
from odradek.log.records.record import Record
from odradek.network.client.cluster_client import ClusterClient
from odradek.reporting.plurals import counted, first_few
from odradek.timer.clock import Clock, SystemClock

_QUIET_MS = 2_000
"""A shorter copy writes no lines of progress to a file or pipe."""


@click.command("copy")
@click.argument("source")
@click.argument("target")
@bootstrap_option
@other_cluster_options("--to", "target")
@range_options
@click.option("--group", "-g", help="Start at this consumer group's offsets, and commit what TARGET has acknowledged.")
@click.option("--group-protocol", type=click.Choice(list(MEMBERS)), help="The protocol of --group. Default: classic.")
@filter_options
@decoding_options
@click.option(
    "--on-decode-error", type=click.Choice(["fail", "skip", "raw"]),
    help="For a record that a filter cannot judge: exit, skip it, or copy it. The last two warn. Default: fail.",
)  # fmt: skip
@click.option(
    "--ignore-partition", is_flag=True, help="Place records by their keys even if the partition counts match."
)
@partitioner_option
@click.option("--compression", type=click.Choice(CODECS), help="Codec for the batches. Default: that of the source's.")
@click.option("--dry-run", is_flag=True, help="Count the records; send and commit nothing.")
@click.option(
    "--force",
    is_flag=True,
    help="Do not ask before copying a topic into itself, or a saved topic into a compacted one.",
)
def command(source: str, target: str, bootstrap_server: str, **options: Any) -> None:
    """Copy the records that SOURCE has now to the topic TARGET, with their keys, values, headers and timestamps.

    A record keeps its partition if both topics have as many, and is otherwise placed by its key. TARGET must exist,
    in the same cluster unless a --to option names another. A schema registry serves only the filters.

    With --group, a repetition goes on where the last run has stopped, even after a failure or a signal.
    """
    check_range(options)
    accepts, clock = _judge(options), SystemClock()
    wanted = chosen_range(options, clock.wall_ms(), exits_at_end=True)
    other = other_cluster("--to", options["other_servers"], options["other_profile"], options["other_config"])
    subscription = Subscription([source], options["partition"])
    with cluster(bootstrap_server) as client, _connected(client, bootstrap_server, other, target) as destination:
        if not (options["force"] or options["dry_run"]):
            _confirm(source, destination)
        forwarding = _forwarding(destination, options)
        forwarding.walker.select(wanted.first_time, wanted.last_time, accepts)
        member, tell = _member(client, options), functools.partial(_warn_of_start, options["group"])
        session = Session(client, clock, subscription, wanted, forwarding, warn, member, on_no_position=tell)
        session.start()
        count = subscription.partition_counts[source]
        keeps_partitions = count == destination.partitions and not options["ignore_partition"]
        if keeps_partitions:
            _check_kept_partitions(client, source, destination)
        else:
            partitioner = _chosen_partitioner(destination, options["partitioner"])
            if forwarding.sender is not None:
                forwarding.sender.use(partitioner)
        run = _Run(session, source, forwarding, destination, keeps_partitions=keeps_partitions)
        try:
            with failures_reported(bootstrap_server):
                run.run(clock)
        except CommandError as error:
            raise _stopped(error, source, target, forwarding) from None
    say(
        f"{'Would copy' if options['dry_run'] else 'Copied'} {counted(forwarding.count, 'record')} from {source} to "
        f"{target}, {'keeping their partitions' if keeps_partitions else 'placed by their keys'}.",
        source=source, target=target, records=forwarding.count, dry_run=options["dry_run"],
    )  # fmt: skip


def _judge(options: Mapping[str, Any]) -> Callable[[Record], bool] | None:
    chosen, (decode_key, decode_value) = chosen_filter(options), decoders()
    if not chosen and (decode_key or decode_value or options["on_decode_error"]):
        raise CommandError(
            "--schema-registry, --decode and --on-decode-error need a filter; records are copied as they are stored",
            exit_code=2,
        )
    return judge(chosen, decode_key, decode_value)


class _Destination(NamedTuple):
    client: ClusterClient
    servers: str
    topic: str
    partitions: int
    timestamps: TimestampCheck
    is_in_own_cluster: bool


@contextlib.contextmanager
def _connected(own: ClusterClient, servers: str, other: OtherCluster | None, topic: str) -> Iterator[_Destination]:
    """The target topic, after the warnings about it. A missing one is not created: its name may be mistyped."""
    own_id = None if other is None else own.metadata([]).cluster_id
    servers = servers if other is None else other.servers
    with contextlib.nullcontext(own) if other is None else other.client() as client:
        timestamps = TimestampCheck(client, topic)
        with failures_reported(servers):
            partitions = len(client.topic(topic).partitions)
            is_own = other is None or (own_id is not None and client.metadata([]).cluster_id == own_id)
            if not is_own:
                warn("schema ids are not translated, so the target's registry needs the same ids for these records")
        if timestamps.are_replaced:
            warn(f"topic {topic} replaces the records' timestamps (message.timestamp.type=LogAppendTime)")
        yield _Destination(client, servers, topic, partitions, timestamps, is_own)


def _confirm(source: str, destination: _Destination) -> None:
    """Ask before records are doubled, or before older values replace newer ones."""
    target = destination.topic
    if destination.is_in_own_cluster and source == target:
        question = f"{source} is both the source and the target. Append its records to it again?"
    elif is_saved(source) and destination.timestamps.may_be_compacted:
        question = f"Compaction of {target} can replace newer values with the saved ones of {source}. Copy them?"
    else:
        return
    try:
        click.confirm(question, abort=True, err=True)
    except click.Abort:
        raise CommandError("nothing was copied; use --force to skip the confirmation", exit_code=130) from None


def _warn_of_start(group: str, starts: Offsets) -> None:
    places = first_few([f"offset {offset} of {partition}" for partition, offset in sorted(starts.items())])
    warn(
        f"group {group} has no committed offsets, so it starts at {places}; if it has run before, its offsets have "
        "expired, and it repeats those records"
    )


def _chosen_partitioner(destination: _Destination, given: str | None) -> str:
    """The partitioner for the copies. Warns if they would be apart from their keys' other records."""
    target = KeySample.of(destination.client, destination.topic, destination.partitions)
    if given is None:
        return followed_partitioner(destination.topic, target)
    if target.defies(given):
        cure = f"; add --partitioner {target.partitioner}" if target.partitioner else ""
        warn(split_warning(destination.topic, f"that of --partitioner {given}") + cure)
    return given


def _check_kept_partitions(own: ClusterClient, source: str, destination: _Destination) -> None:
    """Warn if copies that keep their partitions would be apart from their keys' other records."""
    theirs = KeySample.of(destination.client, destination.topic, destination.partitions).partitioner
    if theirs is not None and KeySample.of(own, source, destination.partitions).defies(theirs):
        warn(f"{split_warning(destination.topic, f'those of {source}')}; add --ignore-partition --partitioner {theirs}")


def _forwarding(destination: _Destination, options: Mapping[str, Any]) -> Forwarding:
    client, sender, codec = destination.client, None, options["compression"]
    if not options["dry_run"]:
        with failures_reported(destination.servers):
            sender = Sender(client, destination.topic, None, codec_named(codec or "none"), -1)
    maximum, on_error = options["maximum"], options["on_decode_error"]
    return Forwarding(sender, destination.servers, client.clock, maximum, on_error, keeps_codec=codec is None)


def _member(client: ClusterClient, options: Mapping[str, Any]) -> Member | None:
    if (group := options["group"]) is None:
        return None
    if options["dry_run"]:
        return Onlooker(client, group)
    return MEMBERS[options["group_protocol"] or "classic"](client, client.clock, group)


class _Run:
    """Copies what a started session reads, and closes it."""

    def __init__(
        self,
        session: Session,
        source: str,
        forwarding: Forwarding,
        destination: _Destination,
        *,
        keeps_partitions: bool,
    ) -> None:
        self._session = session
        self._source = source
        self._forwarding = forwarding
        self._destination = destination
        self._keeps_partitions = keeps_partitions
        self._interrupts = Interrupts()
        self._has_doubted = False

    def run(self, clock: Clock) -> None:
        """The first signal ends the reading, and a second one gives up on the target. Raises CommandError."""
        source, forwarding = self._source, self._forwarding
        with (
            self._interrupts.caught(),
            contextlib.suppress(KeyboardInterrupt),
            contextlib.closing(self._session),
            _progress(f"{source} to {self._destination.topic}", clock) as show,
            self._interrupts.deferred(),
        ):
            self._forward(show)
            forwarding.hand_over()
        if forwarding.failure is not None:
            raise forwarding.failure
        if (number := self._interrupts.number) is not None:
            raise CommandError(f"received {signal.Signals(number).name}", exit_code=128 + number)
        if others := self._session.partitions_of_others():
            warn(f"other members of the group have {counted(others, 'partition')}, which this command did not copy")

    def _forward(self, show: Callable[[int], None]) -> None:
        forwarding = self._forwarding
        for fetched in self._session.fetch(self._attend):
            forwarding.forward(fetched, keeps_partition=self._keeps_partitions)
            self._check_timestamps()
            show(100 * forwarding.offsets_passed // max(1, forwarding.offsets_passed + self._session.offsets_left()))
            if self._interrupts.number is not None or not forwarding.wants_more():
                return

    def _attend(self) -> bool:
        self._forwarding.attend()
        return self._interrupts.number is None

    def _check_timestamps(self) -> None:
        destination, oldest = self._destination, self._forwarding.forwarder.oldest
        if self._has_doubted or oldest is None:
            return
        if doubt := destination.timestamps.doubt(oldest, destination.client.clock.wall_ms()):
            self._has_doubted = True
            warn(f"the timestamp {oldest} {doubt}")


@contextlib.contextmanager
def _progress(what: str, clock: Clock) -> Iterator[Callable[[int], None]]:
    """Yields the function that shows a percentage."""
    due_ms, shown = clock.monotonic_ms() + (0 if sys.stderr.isatty() else _QUIET_MS), None
    with contextlib.ExitStack() as stack:

        def show(percent: int) -> None:
            nonlocal shown
            if shown is None and clock.monotonic_ms() >= due_ms and is_for_people():
                from odradek.cli.terminal.progress import PercentProgress  # rich is slow to import

                shown = stack.enter_context(PercentProgress(what))
            if shown is not None:
                shown.show(percent)

        yield show


def _stopped(error: CommandError, source: str, target: str, forwarding: Forwarding) -> CommandError:
    """The error, with what was stored before it."""
    if (sender := forwarding.sender) is None:
        return error
    place = forwarding.stopped_at()
    if not is_for_people():
        say("", source=source, target=target, records=sender.sent, uncertain=sender.uncertain, stopped_at=place)
    return CommandError(f"{error}; {sender.outcome(place)}", error.exit_code)
