"""A reader stays subscribed to its partitions between its fetches, and reads only those that are marked.

A subscription is marked unless its last read found the reader at the end, and the partition has announced nothing since
(`log/partition/local/changes.py`). So whatever is unusual, such as an error, a backlog or a throttle, is read by each
fetch.

The reader is also the operation with which its fetch waits. It has one fetch at a time, and only the thread that begins
or completes that fetch changes it. Other threads mark, watch and look, all in single steps without a lock.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Generic, Protocol, TypeVar

from odradek.broker.replication.leader.awaited_followers import AwaitedFollowers, FollowerKey
from odradek.broker.replication.leader.partition_reads import find_divergence, requires_leader
from odradek.broker.replication.metrics import ReaderWidths as Widths
from odradek.broker.replication.partition import NO_EPOCH, Partition
from odradek.broker.replication.replica.remote_tier import AwaitedRead, RemoteTier, remote_tier_of
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.broker.requests.fetch.reads import PausedFetch, Replicas, Results, read_entries
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.errors import StorageError
from odradek.log.partition.local.changes import UNWATCHED
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.reusable import ReusableOperation

if TYPE_CHECKING:
    from odradek.broker.replication.leader.replica_selector import ReplicaSelector

_LOG_END: Final = FetchIsolation.LOG_END

MAX_DOWNLOADS: Final = 16
"""Partitions that one fetch downloads at a time, so that it cannot fill the readers' queue by itself."""


class Manager(Replicas, Protocol):
    """What a reader needs of the replica manager."""

    awaited: AwaitedFollowers
    remote_tier: RemoteTier | None
    selector: ReplicaSelector | None


class Subscription:
    """One partition of a reader. A follower's is also the `Rest` of its `RemoteReplica`."""

    __slots__ = ("changes", "entry", "left_ms", "partition", "place", "rank", "reader", "watchers")

    partition: TopicPartition
    """It is set before the subscription gets an entry."""

    def __init__(self, reader: Reader[Any], rank: int) -> None:
        self.reader = reader
        self.rank = rank
        """The lowest is read first."""
        self.entry: FetchEntry | None = None
        """What is read. None for a partition that the reader may not read, or has given up."""
        self.changes = UNWATCHED
        self.watchers = UNWATCHED.of_end
        """Those of `changes` that it has joined last. It is among them until it is marked."""
        self.place: LogOffsetMetadata | None = None
        """Where the last read began."""
        self.left_ms: int | None = 0
        """The follower's last fetch for which it had everything. None while each further fetch counts as one."""

    def mark(self) -> None:
        reader = self.reader
        reader.marked[self] = None
        reader.mark_count += 1
        if not reader.is_completed and self.entry is not None:
            reader.purgatory.make_due(reader, self.partition)

    def note(self) -> None:
        self.reader.marked[self] = None

    @property
    def fetched_ms(self) -> int:
        left_ms = self.left_ms
        return self.reader.fetched_ms if left_ms is None else left_ms

    def end(self, topic_partition: TopicPartition) -> None:
        self.mark()

    def stop(self) -> None:
        """Stop watching the partition. Nothing is read until the subscription gets an entry again."""
        self.entry, self.left_ms = None, self.fetched_ms
        self.watchers.pop(self, None)
        reader = self.reader
        reader.marked.pop(self, None)
        reader.found.pop(self, None)


S = TypeVar("S", bound=Subscription)


class Reader(ReusableOperation, Generic[S]):
    """Reads the marked partitions of a fetcher, and waits until there is enough.

    Subclasses keep the subscriptions, and respond.
    """

    params: FetchParams

    def __init__(self, manager: Manager) -> None:
        super().__init__()
        self.manager = manager
        self.marked: dict[S, None] = {}
        self.mark_count = 0
        """It grows with each mark that may end a wait."""
        self.found: dict[S, LogReadResult] = {}
        """The results that no response has reported yet."""
        self.widths: Widths | None = None
        """The partitions that it may read, as the metrics count them. None if there are none."""
        self.fetched_ms = 0
        self._awaited: Sequence[tuple[TopicPartition, AwaitedRead]] = ()
        self._ends_when_awaited = False
        self._requests = 1

    @property
    def owner(self) -> FollowerKey:
        return FollowerKey(self.params.replica_id)

    @property
    def is_downloading(self) -> bool:
        """Whether its fetch waits for the remote store."""
        return bool(self._awaited)

    def in_order(self, subscriptions: list[S]) -> list[S]:
        """The order in which several get the room of a response."""
        return sorted(subscriptions, key=_rank)

    def respond(self) -> None:
        """Report `found` and clear it. Results that are left there are read again by the next fetch."""
        raise NotImplementedError

    def fail(self, error: Exception) -> None:
        """End the fetch with an unforeseen error."""
        raise error

    def fetch(self, requests: int = 1) -> None:
        """Respond now if there is enough or anything to report, and otherwise wait. Several `requests` may share it."""
        self._requests = requests
        if self.found:
            self.marked.update(dict.fromkeys(self.found))
            self.found = {}
        self._read(True)

    def complete(self) -> None:
        self._awaited = ()
        self._read(False)

    # -- reading -----------------------------------------------------------------------------------------------------

    def _read(self, is_first: bool) -> None:
        """Read the marked partitions, and then respond or wait.

        Only the first read of a fetch counts as a follower's progress.
        """
        manager, params, marked = self.manager, self.params, self.marked
        try:
            mark_count, chosen = self.mark_count, list(marked)
            if len(chosen) > 1:
                chosen = self.in_order(chosen)
            is_progress = is_first and params.replica_id >= 0
            read, entries = [], []
            for each in chosen:
                del marked[each]
                if (entry := each.entry) is not None:
                    if is_progress and each.left_ms is None:
                        each.left_ms = self.fetched_ms
                    if each not in each.watchers:
                        self.watch(each)
                    read.append(each)
                    entries.append(entry)
            if is_progress:
                self.fetched_ms = manager.clock.wall_ms()
            if self.widths is not None:
                manager.metrics.all_read(self.widths, self._requests)
            results = read_entries(manager, manager.selector, params, entries, is_first, 0, True) if entries else []
            if isinstance(results, PausedFetch):
                results.resume(partial(self._go_on, read, is_first, mark_count))
            else:
                self._go_on(read, is_first, mark_count, results)
        except Exception as error:
            self.marked.update(dict.fromkeys(chosen))
            self.fail(error)

    def watch(self, subscription: Subscription) -> None:
        if type(partition := self.manager.partitions.slots.get(subscription.partition)) is Partition:
            changes, to_end = partition.changes, self.params.isolation is _LOG_END
            changes.watch(subscription, to_end)
            subscription.changes, subscription.watchers = changes, changes.of_end if to_end else changes.of_committed

    def _go_on(self, read: list[S], is_first: bool, mark_count: int, results: Results) -> None:
        params, found = self.params, self.found
        size, is_urgent, is_at_rest, is_remote = 0, self.widths is None, True, False
        for each, (tp, result) in zip(read, results):  # noqa: B905  (slow with the keyword)
            found[each], each.place = result, result.fetch_offset_metadata
            if (partition := result.basis) is None:
                self.marked[each], is_at_rest = None, False
                if result.size:
                    size += result.size
                elif type(result) is AwaitedRead:
                    is_remote = True
                elif not result.is_nothing:
                    is_urgent = True
            elif partition.changes is not each.changes:  # it was replaced after the watch began
                each.watchers.pop(each, None)
                self.marked[each], is_at_rest = None, False
            elif params.replica_id >= 0:
                self._let_rest(each, tp, partition, is_first)
            elif params.client is not None and self.manager.selector is not None:
                self.marked[each] = None  # its choice depends on the followers
        if not is_first:
            self.respond()
            return
        wait_ms = 0 if is_urgent or size >= params.min_bytes else params.max_wait_ms
        if is_remote:
            wait_ms = self._start_downloads(results, size, is_urgent, wait_ms)
        if wait_ms <= 0:
            self.respond()
        else:
            for _, result in results if size else ():
                result.release()
            self._wait(wait_ms, mark_count if is_at_rest else -1)

    def _let_rest(self, subscription: S, tp: TopicPartition, partition: Partition, is_progress: bool) -> None:
        """Leave a partition out of the fetches of a follower that has all its records and is noted in the ISR."""
        replica = partition.remote_replicas.get(self.params.replica_id)
        if replica is not None and replica.broker_id in partition.isr_state.isr:
            if is_progress:
                subscription.left_ms = None
                if replica.rest is not subscription:
                    replica.end_rest(tp)
                    replica.rest = subscription
            if subscription.left_ms is None and replica.rest is subscription:
                return
        self.marked[subscription] = None

    def _start_downloads(self, results: Results, size: int, is_urgent: bool, wait_ms: int) -> int:
        """Arrange the downloads from the remote store that the fetch needs, and return how long it waits.

        Records that are at hand wait no longer than they would without the downloads. As in Kafka, a fetch that has
        none waits for `remote.fetch.max.wait.ms`, whatever its own limit.
        """
        awaited = _choose_downloads(self.params, [result for _, result in results])
        remote_ms = remote_tier_of(self.manager.remote_tier).max_wait_ms
        wait_ms = min(wait_ms, remote_ms) if size or is_urgent else remote_ms
        if wait_ms > 0:
            self._awaited = [(tp, read) for tp, read in results if type(read) is AwaitedRead and read in awaited]
        else:
            for read in awaited:
                read.request()
        return wait_ms

    # -- waiting -----------------------------------------------------------------------------------------------------

    def _wait(self, wait_ms: int, mark_count: int) -> None:
        """Begin the wait, and look again if a mark has come since `mark_count`. Another thread may complete it."""
        replica_id, awaited = self.params.replica_id, self.manager.awaited
        ends_when_awaited = self._ends_when_awaited = replica_id >= 0 and not awaited.is_awaited(replica_id)
        if replica_id >= 0 and not ends_when_awaited:
            wait_ms = min(wait_ms, awaited.short_wait_ms(replica_id))
        self.wait(self.manager.delayed.fetch, wait_ms)
        if self.mark_count != mark_count or (ends_when_awaited and awaited.is_awaited(replica_id)):
            self.try_complete()

    def is_ready(self) -> bool:
        """Whether the fetch has waited enough and can respond.

        A failed download does not end the wait, or the client would ask again at once.
        """
        if self._ends_when_awaited and self.manager.awaited.is_awaited(self.params.replica_id):
            return True
        if awaited := self._awaited:
            for tp, _ in awaited:
                self.purgatory.make_due(self, tp)  # the end of a download checks its partition
            if any([read.request() for _, read in awaited]):  # noqa: C419  (each starts its next download)
                return True
        places = []
        for each in list(self.marked):
            if (entry := each.entry) is not None:
                if each not in each.watchers:
                    self.watch(each)
                places.append((entry, each.place))
        return has_enough(self.manager, self.params, places)

    def on_expiration(self) -> None:
        metrics = self.manager.metrics
        (metrics.follower_fetch_expired if self.params.replica_id >= 0 else metrics.consumer_fetch_expired).mark()


def _rank(subscription: Subscription) -> int:
    return subscription.rank


def _choose_downloads(params: FetchParams, results: Sequence[LogReadResult]) -> list[AwaitedRead]:
    """The first awaited reads that the response has room for.

    The others get their turn, because a partition that returns records moves to the end of its session. One that
    fails does not move, so it takes no turn away.
    """
    chosen, count, room = [], 0, max(params.max_bytes, 1)
    for result in results:
        if room <= 0 or count == MAX_DOWNLOADS:
            break
        room -= result.size
        if type(result) is AwaitedRead:
            chosen.append(result)
            if not result.error:
                count += 1
                room -= result.max_bytes
    return chosen


def has_enough(
    replicas: Replicas, params: FetchParams, places: Iterable[tuple[FetchEntry, LogOffsetMetadata | None]]
) -> bool:
    """Whether a waiting fetch should respond. That is so in these cases, which the branches cite:

    A. `min_bytes` can be read from these places on.
    B. A partition would get an error: its disk or its leader has failed, or its leader has changed.
    C. A log has been truncated below the fetch offset, or has diverged from the fetcher's.
    D. A place is no longer in the segment that the limit is in.
    """
    partitions, accumulated = replicas.partitions, 0
    for (tp, data), start in places:
        if start is None or start.message_offset < 0:
            continue
        if partitions.availability.disks.is_blocking:
            if (admission := partitions.availability.admit(Use.READ, tp)) is REFUSE:
                return True  # B
            if admission is not GO:
                continue
        slot = partitions.slots.get(tp)
        try:
            # A look without the lock: whoever changes any of this announces it afterwards.
            if (
                type(slot) is Partition
                and (log := slot.log) is not None
                and not log.offline
                and data.current_leader_epoch in (slot.replica.leader_epoch, NO_EPOCH)
                and (slot.replica.is_leader or (data.last_fetched_epoch < 0 and not requires_leader(params, data)))
            ):
                if (limit := log.read_limit(params.isolation).message_offset) == start.message_offset:
                    continue
                is_any_enough = params.min_bytes <= 1 <= data.max_bytes
                if limit > start.message_offset and is_any_enough and not replicas.traffic.holds_back(params, tp):
                    return True  # A
            partition = partitions.get_or_raise(tp)
            with partition.lock:
                log = partition.local_log(data.current_leader_epoch, require_leader=requires_leader(params, data))
                end = log.read_limit(params.isolation)
                if start.message_offset > log.log_end_offset:
                    return True  # C
                if data.last_fetched_epoch >= 0 and find_divergence(log, data) is not None:
                    return True  # C
        except ApiError as error:
            if error.code is ErrorCode.UNKNOWN_LEADER_EPOCH:
                continue
            return True  # B
        except StorageError:  # in the search for the limit's place; the read reports it for this partition alone
            return True  # B
        # A consumer can be ahead of the limit, since a follower learns the high watermark after its leader.
        if start.message_offset >= end.message_offset or replicas.traffic.holds_back(params, tp):
            continue
        if start.segment_base_offset != end.segment_base_offset:
            # An older segment can be read to its end at once; a place in files that are there no more (the replica
            # has moved to another log directory) has to be looked up again.
            return True  # D
        accumulated += min(end.relative_position - start.relative_position, data.max_bytes)
        if accumulated >= params.min_bytes:
            return True  # A
    return accumulated >= params.min_bytes
