"""A follower's fetcher: keeps some partitions identical to the log of one leader.

`step()` is one round: truncate what has to be truncated, fetch what is ready, apply the answers. A worker calls it.
What a part of an answer leads to stands in `_apply_one`; it is used only if the partition is still held, ready, and at
the offset that was asked for.

`truncation/alignment.py` truncates, and `followed.py` has the rules of the lock. For the order of locks, see
`broker/server/lock_order.py`.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from odradek.broker.replication.availability import can_follow, hurry_topic_id, may_fetch
from odradek.broker.replication.follower.fetch_states import (
    FetchPhase,
    InitialFetchState,
    NextFetch,
    PartitionFetchState,
)
from odradek.broker.replication.follower.followed import LEVELS, Followed, LeaderQueries, SupersededError
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.follower.rebuilds import Finish, Rebuilds
from odradek.broker.replication.follower.room import Room
from odradek.broker.replication.follower.session import Answer
from odradek.broker.replication.follower.speed_notices import SpeedNotices
from odradek.broker.replication.follower.syncs import FollowerSyncs
from odradek.broker.replication.follower.truncation.alignment import Alignment, Diverged
from odradek.broker.replication.follower.truncation.copies import CopyComparisons, ReadBatches
from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.follower.truncation.deletions import Deletions
from odradek.broker.replication.follower.truncation.histories import ReadBatch, is_unproven
from odradek.broker.replication.follower.truncation.starts import is_questionable
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.repair.peers import NO_ANSWER
from odradek.broker.replication.results import EpochEndOffset, FetchPartitionData
from odradek.broker.replication.throttle import ReplicaTraffic
from odradek.log.directory.log_dir import Lane
from odradek.log.errors import CorruptRecordError, InvalidRecordError, LogError, NoDescriptorError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.replica_tags import LogSummary
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.platform.disk import AWAITED
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.replication.follower.fetcher")

SHUTDOWN_MS = 30_000
_STORING_MS = 20
"""How long a fetch may wait while a log start offset is being stored."""
_UNLISTED_MS = 100
_COMPARING, _FETCHING = FetchPhase.COMPARING, FetchPhase.FETCHING


class FailedPartitions:
    """Partitions that no fetcher touches until a newer LeaderAndIsr names them; shared by all fetchers."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._partitions: set[TopicPartition] = set()

    def add(self, tp: TopicPartition) -> None:
        with self._lock:
            self._partitions.add(tp)

    def remove(self, partitions: Iterable[TopicPartition]) -> None:
        with self._lock:
            self._partitions.difference_update(partitions)

    def __len__(self) -> int:
        return len(self._partitions)

    def __contains__(self, tp: TopicPartition) -> bool:
        return tp in self._partitions


@dataclass(frozen=True, slots=True)
class FollowerSide:
    """What all fetchers of a broker share: where they write, and whom they tell and ask."""

    partitions: Partitions
    traffic: ReplicaTraffic
    on_high_watermark: Callable[[TopicPartition], object]
    rebuilds: Rebuilds | None = None
    report: Callable[[Partition], None] = lambda partition: None
    on_set_aside: Callable[[int], None] = lambda offsets: None
    ask: Callable[[Partition, int], LogSummary | None] = lambda partition, broker: None
    read: ReadBatch = lambda partition, broker, offset: None
    read_all: ReadBatches | None = None
    is_listed: Callable[[int], bool] | None = None
    """Whether the metadata list this broker."""


class ReplicaFetcher:
    """One fetcher of one leader. `backoff_ms` is `replica.fetch.backoff.ms`."""

    def __init__(
        self,
        name: str,
        leader: LeaderEndpoint,
        side: FollowerSide,
        failed: FailedPartitions,
        clock: Clock,
        backoff_ms: int,
        partition_max_bytes: int,
        on_bytes: Callable[[int], None] = lambda size: None,
        on_request: Callable[[], None] = lambda: None,
        workers: Workers | None = None,
        metrics: Metrics = NULL_METRICS,
    ) -> None:
        self.name = name
        self._leader = leader
        self._partitions = side.partitions
        self._traffic = side.traffic
        self._on_high_watermark = side.on_high_watermark
        self._rebuilds = side.rebuilds
        self.is_listed = side.is_listed
        self._worker = Worker(name, self.step, clock, interrupt=leader.close, backoff_ms=backoff_ms, workers=workers)
        followed = self._followed = Followed(self._worker, side.partitions, failed.add, clock, backoff_ms, metrics)
        self._lock, self._states = followed.lock, followed.states
        self._asked_leader = LeaderQueries(leader, followed)
        truncation = Truncation(self._asked_leader, side.report, side.on_set_aside)
        self._alignment = Alignment(followed, leader, truncation, side.read, CopyComparisons(side.read_all))
        self._deletions = Deletions(followed.unlocking(side.ask), truncation)
        self._rebuilt: deque[tuple[TopicPartition, int, Finish]] = deque()  # lock-free: single appends and pops
        self._reserves = side.partitions.availability.disks.reserves
        self._room = Room(followed, leader, side.partitions.availability, partition_max_bytes, self._worker.wake)
        self._speed_notices = SpeedNotices(leader, side.partitions.availability.disks)
        self._failed = failed
        self._clock = clock
        self._backoff_ms = backoff_ms
        self._partition_max_bytes = partition_max_bytes
        self._on_bytes = on_bytes
        self._on_request = on_request
        self._was_answered = False
        self.answered_ns = 0
        """The monotonic time of the leader's last response to a fetch."""
        self._wanted = NextFetch(self._states, self._item, lambda: self._traffic.throttles.follower.is_exceeded())
        self._storing: list[TopicPartition] = []  # the next round looks at their starts again
        disks = side.partitions.availability.disks
        self._syncs = FollowerSyncs(disks, clock, self._worker.wake, lambda: self._worker.is_stopping)
        self._moved_high_watermarks: list[TopicPartition] = []
        # Of the response that is being applied.
        self._received: list[tuple[TopicPartition, Partition, int]] = []
        self._appended_bytes = 0
        self._diverged: list[Diverged] = []

    # ------------------------------------------------------------------ life

    def start(self) -> None:
        self._worker.start()

    def shutdown(self) -> None:
        """Stop; waits until the round in progress has ended."""
        self._worker.stop(SHUTDOWN_MS)
        self._followed.lags.remove(list(self._states))

    def abandon(self) -> None:
        """Stop without waiting for the thread, which may be waiting for the network. It changes no log afterwards."""
        self._worker.request_stop()
        self.remove(self.partitions())

    @property
    def is_dead(self) -> bool:
        """The thread has ended although nobody asked it to."""
        return self._worker.is_dead

    @property
    def count(self) -> int:
        return len(self._followed.held)

    def partitions(self) -> list[TopicPartition]:
        with self._lock:
            return list(self._states)

    @property
    def max_lag(self) -> int:
        # Lock-free: `list` copies a dictionary's values in one step.
        return max((state.lag or 0 for state in list(self._states.values())), default=0)

    # ------------------------------------------------------------------ partitions

    def add(self, states: Mapping[TopicPartition, InitialFetchState]) -> None:
        """Take partitions over; one that is held in the same leader epoch stays as it is."""
        self._failed.remove(states)
        with self._lock:
            self._followed.held.update(states)
            self._followed.retries.forget(states)
            for tp, initial in states.items():
                held = self._states.get(tp)
                if held is not None and held.current_leader_epoch == initial.current_leader_epoch:
                    continue
                partition, log = self._followed.partition(tp)
                latest = None if log is None else log.latest_epoch
                compares = partition and log and (is_questionable(log) or is_unproven(partition, log))
                self._states[tp] = PartitionFetchState(
                    initial.topic_id,
                    initial.init_offset,
                    None,
                    initial.current_leader_epoch,
                    0,
                    _COMPARING if compares else self._followed.first_state(latest),
                    -1 if latest is None else latest,
                )
                self._followed.lags.add(tp)
        self._worker.wake()

    def remove(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, PartitionFetchState]:
        """Give partitions up, and return their last states."""
        with self._lock:
            return self._followed.remove(partitions)

    def has_any(self, partitions: Iterable[TopicPartition]) -> bool:
        return not self._followed.held.isdisjoint(partitions)

    def await_appends(self) -> None:
        with self._lock:
            pass

    def update_topic_ids(self, topic_ids: Mapping[TopicPartition, bytes | None]) -> None:
        with self._lock:
            for tp, topic_id in topic_ids.items():
                state = self._states.get(tp)
                if state is not None:
                    self._states[tp] = state.with_(topic_id=topic_id or ZERO_UUID)
        self._worker.wake()

    # ------------------------------------------------------------------ one round

    def step(self) -> int:
        """One round. Returns how long to wait before the next one, 0 for not at all."""
        if self.is_listed is not None and not self.is_listed(self._leader.leader_id):
            return _UNLISTED_MS  # a fetch would confirm it as the leader of all its partitions, while it loses them
        AWAITED.add(me := threading.get_ident())  # what `awaited` does, at a tenth of the cost
        try:
            return self._round()
        finally:
            AWAITED.discard(me)

    def _round(self) -> int:
        while self._rebuilt:
            self._finish_rebuild(*self._rebuilt.popleft())
        retries = self._followed.retries
        if retries.due:
            retries.begin_round(self._clock.monotonic_ms())
        if not self._wanted.is_settled and self._alignment.settle(self._wanted, self._clock.monotonic_ms()):
            self._worker.wake()
        if self._reserves.is_tight:
            self._room.begin_round(self._clock.monotonic_ms())
        if (now_ms := self._clock.monotonic_ms()) >= self._speed_notices.due_ms:
            self._speed_notices.send(now_ms)
        limit_ms = max(0, retries.due[0] - self._clock.monotonic_ms()) if retries.due else None
        self._leader.wait_limit_ms = limit_ms
        fetched = self._fetch()
        moved, self._moved_high_watermarks = self._moved_high_watermarks, []
        for tp in moved:
            self._on_high_watermark(tp)
        return 0 if fetched else self._backoff_ms if limit_ms is None else limit_ms

    # ------------------------------------------------------------------ fetching

    def _item(self, tp: TopicPartition, state: PartitionFetchState, now_ms: int) -> FetchPartitionData | None:
        if not state.is_ready(now_ms) or self._traffic.rests(tp, state):
            return None
        partition = self._partitions.get(tp)
        if partition is None or (log := partition.log) is None or not may_fetch(partition, log):
            return None
        max_bytes: int | None = self._partition_max_bytes
        if self._reserves.is_tight and (max_bytes := self._room.max_bytes(log, state)) is None:
            return None
        # DeleteRecords waits for the start that is told here.
        if (start := log.start_file.stored_start) != log.start.offset:
            log.env.disks[log.parent_dir].submit(Lane.URGENT, log.start_file.store, [tp])
            self._storing.append(tp)
        if log.config.syncs_by_default and log.local.synced[0] < log.local.end[0]:
            self._syncs.unsynced[log] = partition
        item = (
            state.topic_id,
            state.fetch_offset,
            start,
            max_bytes,
            state.current_leader_epoch,
            state.last_fetched_epoch,
        )
        return tuple.__new__(FetchPartitionData, item)

    def _fetch(self) -> bool:
        with self._lock:
            self._wanted.update(self._clock.monotonic_ms())
            if self._storing:
                self._states.changed |= dict.fromkeys(self._storing)
                self._storing, self._leader.wait_limit_ms = [], _STORING_MS
        if self._syncs.unsynced:
            if unsynced := self._syncs.sync():
                with self._lock:
                    self._wanted.leave_out(unsynced)
            if self._worker.is_stopping:
                return False
        wanted = self._wanted.partitions
        if not wanted:
            return False
        try:
            answers = self._leader.fetch(wanted, self._wanted.take_changes())
        except NO_ANSWER as error:
            was_answered, self._was_answered = self._was_answered, False
            if was_answered and isinstance(error, OSError) and not self._worker.is_stopping:
                return True  # a leader closes a connection that one of its disks blocks, and serves the next at once
            self._followed.log_failure("fetching", error)
            with self._lock:
                for tp in list(self._states):
                    self._followed.delay(tp)
            return False
        self._was_answered, self.answered_ns = True, self._clock.monotonic_ns()
        self._followed.failures.is_over("fetching")
        self._on_request()
        with self._lock:
            for tp, answer in answers.items():
                asked = wanted.get(tp)
                if asked is not None:
                    self._apply(tp, asked, answer)
            if self._diverged:
                diverged, self._diverged = self._diverged, []
                self._alignment.truncate_diverged(diverged)
        if self._received:
            self._on_bytes(self._appended_bytes)
            self._traffic.received_together(self._received)
            self._received, self._appended_bytes = [], 0
        return True

    def _apply(self, tp: TopicPartition, asked: FetchPartitionData, answer: Answer) -> None:
        state = self._states.get(tp)
        if state is None or state.fetch_offset != asked.fetch_offset:
            return
        if state.state is not _FETCHING or (state.delay_until_ms and state.is_delayed(self._clock.monotonic_ms())):
            return
        if state.current_leader_epoch != asked.current_leader_epoch:
            return
        partition = self._partitions.get(tp)
        if partition is not None and not can_follow(partition, has_records=bool(answer.records)):
            hurry_topic_id(partition)
            self._followed.delay(tp)
            return
        try:
            self._apply_one(tp, answer, state)
        except SupersededError:
            return
        except (CorruptRecordError, InvalidRecordError) as error:
            if self._followed.failures.is_new(tp, (asked.fetch_offset, str(error))):
                logger.error("%s: invalid records at offset %d: %s", tp, asked.fetch_offset, error)
            self._followed.delay(tp)
        except NoDescriptorError:
            self._followed.delay(tp)
        except Exception:
            logger.exception("%s: cannot append the records fetched at offset %d", tp, asked.fetch_offset)
            self._followed.mark_failed(tp)

    def _apply_one(self, tp: TopicPartition, answer: Answer, state: PartitionFetchState) -> None:
        if not answer.error_code:
            if (diverging := answer.diverging_epoch) is not None and diverging[0] >= 0:
                self._diverged.append((tp, state, EpochEndOffset(*diverging), answer.high_watermark))
            else:
                self._append(tp, answer, state)
            return
        error = ErrorCode.of(answer.error_code)
        if error is ErrorCode.OFFSET_OUT_OF_RANGE:
            self._alignment.on_out_of_range(tp, state, answer.log_start_offset)
        elif error is ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE and self._rebuilds is not None:
            self._begin_rebuild(tp, state, self._rebuilds, answer.high_watermark)
        elif error is ErrorCode.FENCED_LEADER_EPOCH:
            self._followed.on_fenced(tp, state.current_leader_epoch)
        elif error is ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE:
            if self._followed.failures.is_new(tp, error):
                logger.error("%s: the next records are in the remote store, and this broker has none", tp)
            self._followed.delay(tp)
        elif not self._followed.retries_early(tp, error):
            logger.log(LEVELS.get(error, logging.WARNING), "%s: the leader returned %s", tp, error.name)
            self._followed.delay(tp)

    def _append(self, tp: TopicPartition, answer: Answer, state: PartitionFetchState) -> None:
        partition = self._partitions.get(tp)
        if partition is None or (log := partition.log) is None:
            self._followed.mark_failed(tp)
            return
        records = answer.records
        if self._reserves.is_tight and records and not self._room.takes(log, len(records)):
            records = None
        next_offset = state.fetch_offset
        epoch = state.last_fetched_epoch
        if records is not None and len(records):
            if next_offset != log.local.end.message_offset:
                raise LogError(
                    f"{tp}: offset {state.fetch_offset} was fetched, but the log ends at {log.log_end_offset}"
                )
            if answer.high_watermark > next_offset and not self._may_catch_up(partition, log, answer, state):
                return
            info = partition.append_as_follower(records, source_start=answer.log_start_offset)
            if info is not None and info.valid_bytes > 0:
                next_offset = info.last_offset + 1
                epoch = info.last_leader_epoch
                self._appended_bytes += info.valid_bytes
            # All that came, a batch that is cut at the end too: it is paid for again when it comes whole.
            self._received.append((tp, partition, len(records)))
        mark, start = answer.high_watermark, answer.log_start_offset
        with partition.lock:
            log = partition.log or log
            if mark != (before := log.high_watermark) and log.offsets.update_high_watermark(mark) != before:
                self._moved_high_watermarks.append(tp)
            if start > log.start.deleted_below:
                log.offsets.maybe_increment_log_start_offset(start, "leader offset increment")
        has_new_start = log.start.offset != self._wanted.partitions[tp].log_start_offset
        lag = mark - next_offset if mark > next_offset else 0
        if answer.records or has_new_start or lag != state.lag or state.delay_until_ms:
            state.fetch_offset, state.lag, state.last_fetched_epoch, state.delay_until_ms = next_offset, lag, epoch, 0
            self._states.put_last(tp, state)

    def _may_catch_up(
        self, partition: Partition, log: PartitionLog, answer: Answer, state: PartitionFetchState
    ) -> bool:
        tp = partition.topic_partition
        try:
            if not self._deletions.are_missed(partition, log, answer.records, answer.high_watermark):
                return True
        except NO_ANSWER as error:
            self._followed.log_failure("asking for removed tombstones", error)
        else:
            if self._deletions.copy_again(partition, log):
                self._followed.restart_at(tp, state, partition.log or log, log.log_start_offset, lag=1)
                return False
        self._followed.delay(tp)
        return False

    def _begin_rebuild(self, tp: TopicPartition, state: PartitionFetchState, rebuilds: Rebuilds, end: int) -> None:
        partition, epoch = self._partitions.get(tp), state.current_leader_epoch

        def done(finish: Finish) -> None:
            self._rebuilt.append((tp, epoch, finish))
            self._worker.wake()

        if partition is not None and rebuilds.begin(partition, self._asked_leader, epoch, done):
            self._states.put_last(tp, state.with_(state=FetchPhase.REBUILDING, lag=max(1, end - state.fetch_offset)))
        else:
            self._followed.delay(tp)

    def _finish_rebuild(self, tp: TopicPartition, epoch: int, finish: Finish) -> None:
        with self._lock:
            state = self._states.get(tp)
            if state is None or state.state is not FetchPhase.REBUILDING or state.current_leader_epoch != epoch:
                return
            try:
                finish()
                log = self._partitions.get_log(tp)
            except SupersededError:
                return
            except Exception:
                logger.exception("%s: cannot continue after the remote segments", tp)
                log = None
            if log is None:
                self._followed.mark_failed(tp)
                return
            self._followed.restart_at(tp, state, log, log.log_end_offset, state.lag or 0)
            if log.log_end_offset == state.fetch_offset:
                self._followed.delay(tp)
