"""One run of a consumer: which partitions it reads, from where, and until when."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Protocol

from odradek.cli.records.consuming.epoch_members import ConsumerMember
from odradek.cli.records.consuming.fetcher import Fetcher
from odradek.cli.records.consuming.member import GroupMember
from odradek.cli.records.consuming.onlooker import Onlooker
from odradek.cli.records.consuming.ranges import OffsetFinder, Offsets, Range
from odradek.cli.records.consuming.receipts import Receipts
from odradek.cli.records.consuming.subscription import Leaders, Subscription
from odradek.client.admin.open_transactions import LASTING_MS, stop_notice
from odradek.client.batches import MAX_WAIT_MS, Fetched
from odradek.client.errors import CommandError
from odradek.client.offsets import EARLIEST
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import Clock
from odradek.timer.lasting import Lasting
from odradek.timer.polling import wait_until

METADATA_INTERVAL_MS = 5_000
COMMIT_INTERVAL_MS = 1_000
_POLL_MS = 200

Member = GroupMember | ConsumerMember | Onlooker
MEMBERS: dict[str, Callable[[ClusterClient, Clock, str], Member]] = {"classic": GroupMember, "consumer": ConsumerMember}
"""The class of a member, by its group's protocol."""


class Deliveries(Protocol):
    """Knows which of the fetched records have reached their destination, so that a group may pass them."""

    def delivered(self) -> Offsets:
        """For the partitions that have advanced, the offset before which all records have arrived."""

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        """Drop what is known of partitions that are lost, or read from another offset."""

    def hand_over(self) -> None:
        """Wait for the records that are on their way."""


class Session:
    """Reads the subscribed partitions, or with a `member` those that its group assigns. `start` it, then `close` it."""

    def __init__(
        self,
        client: ClusterClient,
        clock: Clock,
        subscription: Subscription,
        wanted: Range,
        deliveries: Deliveries,
        warn: Callable[[str], None],
        member: Member | None = None,
        idle_timeout_ms: int | None = None,
        on_no_position: Callable[[Offsets], None] = lambda _: None,
    ) -> None:
        """`on_no_position` gets the starts of the partitions that have records to read and no offset in the group."""
        self._on_no_position = on_no_position
        self._client = client
        self._clock = clock
        self._subscription = subscription
        self._deliveries = deliveries
        self._warn = warn
        self._member = member
        self.idle_timeout_ms = idle_timeout_ms
        self._is_following = wanted.until is None
        self._finder = OffsetFinder(client, clock, wanted)
        wait_ms = min(MAX_WAIT_MS, idle_timeout_ms or MAX_WAIT_MS)
        self._fetcher = Fetcher(client, clock, wanted.isolation_level, wait_ms, wanted.end_time)
        self._stops: Offsets = {}
        """Those of the start, so that a rebalance does not move the end."""
        self._leaders: Leaders = {}
        self._initial: set[TopicPartition] = set()
        """The partitions that existed at the start. All records of a later one are new."""
        self._delivered: Offsets = {}
        """For each assigned partition, the offset after the last record that has reached its destination."""
        self._committed: Offsets = {}
        self._held = Lasting[tuple[TopicPartition, int]](clock.monotonic_ms, LASTING_MS)
        self._told: Offsets = {}
        """The open transactions that were last warned of."""
        self._missing_ms: dict[TopicPartition, int] = {}
        """Since when the metadata lacks an assigned partition."""
        self._refreshed_ms = self._committed_ms = self._active_ms = 0

    def start(self) -> None:
        """Find the partitions and their stops, and assign them unless a group does.

        Raises CommandError and what the client raises, like the other methods.
        """
        wait_until(self._refresh, self._clock, self._client.request_timeout_ms)
        if not self._leaders:
            text = f"no topic matches {', '.join(self._subscription.names)}"
            if not self._is_following:
                raise CommandError(f"{text}; `odradek topics list` shows the topics")
            self._warn(f"{text} yet")
        self._initial = set(self._leaders)
        self._stops = self._finder.stops(self._leaders)
        if self._member is None:
            self._assign(self._leaders)

    def fetch(self, is_wanted: Callable[[], bool] = lambda: True) -> Iterator[Fetched]:
        """Yield fetched records until the stops are reached, the idle timeout has passed or `is_wanted()` is false."""
        self._active_ms = self._clock.monotonic_ms()
        while is_wanted():
            self._maintain()
            if not (self._is_following or self._fetcher.positions):
                ended = {each for each, overrun in self._fetcher.overruns.items() if overrun.has_ended}
                held = self._finder.open_transactions
                self._warn_of({each: held[each] for each in held.keys() & self._delivered.keys() - ended})
                return
            for found in self._fetcher.poll(_POLL_MS):
                yield found
                if found.batches:
                    self._active_ms = self._clock.monotonic_ms()
            idle_ms = self._clock.monotonic_ms() - self._active_ms
            if self.idle_timeout_ms is not None and idle_ms >= self.idle_timeout_ms and self._fetcher.is_caught_up:
                self._warn_of(self._finder.open_transactions | self._fetcher.open_transactions())
                return
            self._warn_of(dict(self._held.new_among(self._fetcher.open_transactions().items())))

    def _warn_of(self, transactions: Offsets) -> None:
        if new := dict(transactions.items() - self._told.items()):
            self._warn(stop_notice(new, "--read-uncommitted"))
            self._told |= new

    def offsets_left(self) -> int:
        """How many offsets are still to be fetched, at most."""
        return self._fetcher.offsets_left()

    def partitions_of_others(self) -> int:
        """How many of the partitions of the start the group has given to other members."""
        return len(self._initial - self._delivered.keys())

    def drain(self, receipts: Receipts) -> None:
        """Wait for the reader of the output, if a group depends on it. A slow one may pause for any time."""
        member = self._member
        while member is not None and not receipts.settle(COMMIT_INTERVAL_MS) and not receipts.is_ignored():
            if member.must_rejoin or not self._commit(member):
                receipts.hand_over()
                return

    def close(self) -> None:
        """Commit and leave the group."""
        self._fetcher.close()
        if self._member is not None:
            try:
                if not self._commit(self._member):
                    raise CommandError(self._commit_failure(self._member))
                self._warn_of_stragglers(self._member)
            finally:
                self._member.leave()

    def _warn_of_stragglers(self, member: Member) -> None:
        for partition, overrun in self._fetcher.overruns.items():
            if overrun.first_straggler is not None and overrun.first_straggler < self._delivered.get(partition, 0):
                self._warn(
                    f"group {member.group} stays at offset {overrun.first_late} of {partition}, whose record is later "
                    "than --until; it will deliver the records after that one again"
                )

    def _maintain(self) -> None:
        self._delivered.update(self._deliveries.delivered())
        now, member = self._clock.monotonic_ms(), self._member
        interval_ms = _POLL_MS if self._fetcher.needs_leaders else METADATA_INTERVAL_MS
        if now - self._refreshed_ms >= interval_ms or self._fetcher.out_of_range:
            self._follow_metadata()
        self._restart({each: f"no longer has offset {at}" for each, at in self._fetcher.out_of_range.items()})
        if member is not None and (member.must_rejoin or now - self._committed_ms >= COMMIT_INTERVAL_MS):
            must_rejoin = member.must_rejoin
            if must_rejoin:
                self._deliveries.hand_over()
            is_committed = self._commit(member)
            if not is_committed:
                self._warn(self._commit_failure(member))
            if not is_committed or must_rejoin:
                self._rejoin(member)

    def _refresh(self) -> bool:
        ids = dict(self._subscription.topic_ids)
        leaders = self._subscription.leaders(self._client)
        self._refreshed_ms = self._clock.monotonic_ms()
        if leaders is None:
            return False
        self._leaders = leaders
        self._fetcher.route(leaders, self._subscription.topic_ids)
        recreated = {name for name, known in ids.items() if self._subscription.topic_ids[name] != known}
        self._initial = {each for each in self._initial if each.topic not in recreated}
        self._stops = {each: at for each, at in self._stops.items() if each.topic not in recreated}
        self._unassign([each for each in self._delivered if each.topic in recreated and each not in leaders])
        self._restart({each: "was deleted and created again" for each in self._delivered if each.topic in recreated})
        return True

    def _follow_metadata(self) -> None:
        self._refresh()
        # Brokers learn of a new partition one after another, so one response without it does not mean that it is gone.
        now = self._refreshed_ms
        self._missing_ms = {each: self._missing_ms.get(each, now) for each in self._delivered.keys() - self._leaders}
        self._unassign([each for each, since in self._missing_ms.items() if now - since >= METADATA_INTERVAL_MS])
        if self._member is not None:
            self._member.check(partition.topic for partition in self._leaders)
        elif self._is_following:
            self._assign(self._leaders.keys() - self._delivered.keys())

    def _restart(self, reasons: dict[TopicPartition, str]) -> None:
        starts = self._finder.at(reasons, EARLIEST)
        self._deliveries.forget(reasons)
        for partition, reason in reasons.items():
            self._warn(f"{partition} {reason}; continuing at offset {starts[partition]}")
            self._committed.pop(partition, None)
        # A log that has become shorter does not reach its former stop.
        stops = {each: min(at, self._stops.get(each, at)) for each, at in self._finder.stops(reasons).items()}
        self._stops |= stops
        self._fetcher.assign(starts, stops)
        self._delivered.update(starts)

    def _rejoin(self, member: Member) -> None:
        self._unassign(list(self._delivered))
        partitions = member.join(partition.topic for partition in self._leaders)
        self._refresh()  # the group's leader may have seen more partitions
        self._committed = member.committed(partitions)
        self._assign(partitions)
        starts = {each: self._delivered[each] for each in partitions if each not in self._committed}
        if unread := {each: at for each, at in starts.items() if at < self._stops.get(each, 0)}:
            self._on_no_position(unread)
        self._committed = {}  # so the next commit renews all offsets, since one that stays unchanged would expire
        self._active_ms = self._clock.monotonic_ms()

    def _assign(self, partitions: Collection[TopicPartition]) -> None:
        self._stops |= self._finder.stops(set(partitions) - self._stops.keys())
        stops = {each: self._stops[each] for each in partitions if each in self._stops}
        unknown = set(partitions) - self._committed.keys()
        starts = {partition: self._committed[partition] for partition in partitions if partition not in unknown}
        starts |= self._finder.starts(unknown & self._initial, stops)
        starts |= self._finder.at(unknown - self._initial, EARLIEST)
        self._fetcher.assign(starts, stops)
        self._delivered.update(starts)

    def _unassign(self, partitions: Collection[TopicPartition]) -> None:
        self._fetcher.unassign(partitions)
        self._deliveries.forget(partitions)
        for partition in partitions:
            del self._delivered[partition]

    def _commit(self, member: Member) -> bool:
        self._delivered.update(self._deliveries.delivered())
        self._committed_ms = self._clock.monotonic_ms()
        offsets = dict(self._delivered)
        for partition, overrun in self._fetcher.overruns.items():
            if overrun.first_late is not None and partition in offsets:
                offsets[partition] = min(offsets[partition], overrun.first_late)
        changed = dict(offsets.items() - self._committed.items())
        if changed and not member.commit(changed):
            return False
        self._committed.update(changed)
        return True

    @staticmethod
    def _commit_failure(member: Member) -> str:
        return f"group {member.group} was rebalanced before the last commit; some records will be consumed again"
