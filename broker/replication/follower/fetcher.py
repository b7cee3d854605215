"""A follower's fetcher: keeps some partitions identical to the log of one leader.

`step()` is one round: truncate what has to be truncated, fetch what is ready, apply the answers. A worker calls it.
What a part of an answer leads to stands in `_apply_one`; it is used only if the partition is still held, ready, and at
the offset that was asked for.

For the order of locks, see `broker/_lock_order.py`.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from odradek.broker.config.versions import MetadataVersion
from odradek.broker.replication._availability import can_follow, hurry_topic_id, may_fetch
from odradek.broker.replication._repair.peers import NO_ANSWER
from odradek.broker.replication._throttling.replica_traffic import ReplicaTraffic
from odradek.broker.replication.follower._copies import Copies, ReadBatches
from odradek.broker.replication.follower._cuts import FollowerCuts, epoch_to_compare, is_questionable
from odradek.broker.replication.follower._deletions import Deletions
from odradek.broker.replication.follower._histories import Histories, ReadBatch, needs_comparison, set_history
from odradek.broker.replication.follower._rebuilds import Finish, Rebuilds
from odradek.broker.replication.follower._retries import EarlyRetries
from odradek.broker.replication.follower._truncation import Truncation, prepare_cuts
from odradek.broker.replication.follower.fetch_state import InitialFetchState, PartitionFetchState, ReplicaState
from odradek.broker.replication.follower.fetch_states import FetchStates, Wanted
from odradek.broker.replication.follower.fetcher_metrics import FetcherLagMetrics
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.follower.truncation_target import truncation_target
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import EpochEndOffset, FetchPartitionData
from odradek.log._disk import awaited
from odradek.log.errors import CorruptRecordError, InvalidRecordError, LogError, NoDescriptorError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import History, LogSummary
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer._traced_lock import TracedLock
from odradek.timer.clock import Clock
from odradek.timer.metrics import NULL_METRICS, Metrics
from odradek.timer.news import News, of_error
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.replication.follower.fetcher")

T = TypeVar("T")

LATEST, EARLIEST = -1, -2
SHUTDOWN_MS = 30_000
_COMPARING = ReplicaState._COMPARING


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
    """What all fetchers of a broker share: where they write, and how the brokers speak with each other."""

    partitions: Partitions
    traffic: ReplicaTraffic
    version: MetadataVersion
    on_high_watermark: Callable[[TopicPartition], object]
    rebuilds: Rebuilds | None = None
    report: Callable[[Partition], None] = lambda partition: None
    on_set_aside: Callable[[int], None] = lambda offsets: None
    ask: Callable[[Partition, int], LogSummary | None] = lambda partition, broker: None
    read: ReadBatch = lambda partition, broker, offset: None
    _read_all: ReadBatches | None = None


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
        self._version = side.version
        self._on_high_watermark = side.on_high_watermark
        self._rebuilds = side.rebuilds
        self._truncation = Truncation(leader, side.report, side.on_set_aside)
        self._cuts = FollowerCuts(self._truncation)
        self._deletions = Deletions(side.ask, self._truncation)
        self._histories = Histories(side.read, self._truncation)
        self._copies = Copies(side._read_all)
        self._rebuilt: deque[tuple[TopicPartition, int, Finish]] = deque()  # lock-free: single appends and pops
        self._failed = failed
        self._clock = clock
        self._failures = News(clock)
        self._backoff_ms = backoff_ms
        self._retries = EarlyRetries(backoff_ms)
        self._partition_max_bytes = partition_max_bytes
        self._on_bytes = on_bytes
        self._on_request = on_request
        self._truncates_on_fetch = side.version.truncates_on_fetch
        self._lock = TracedLock()
        self._states = FetchStates()
        self._given: set[TopicPartition] = set()
        """Those of `_states`, and some that have failed. `_has_any` looks without the lock, in one step."""
        self._was_answered = False
        self._wanted = Wanted(self._states, self._item, lambda: self._traffic.throttles.follower.is_exceeded())
        self._lags = FetcherLagMetrics(metrics, name, self._states)
        self._moved_high_watermarks: list[TopicPartition] = []
        # Of the response that is being applied.
        self._received: list[tuple[TopicPartition, Partition, int]] = []
        self._appended_bytes = 0
        self._diverged: list[tuple[TopicPartition, PartitionFetchState, EpochEndOffset, int]] = []
        self._worker = Worker(name, self.step, clock, interrupt=leader.close, backoff_ms=backoff_ms, workers=workers)

    # ------------------------------------------------------------------ life

    def start(self) -> None:
        self._worker.start()

    def shutdown(self) -> None:
        """Stop; waits until the round in progress has ended."""
        self._worker.stop(SHUTDOWN_MS)
        self._lags.remove(list(self._states))

    @property
    def is_dead(self) -> bool:
        """The thread has ended although nobody asked it to."""
        return self._worker.is_dead

    @property
    def count(self) -> int:
        return len(self._states)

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
            self._given.update(states)
            self._retries.forget(states)
            for tp, initial in states.items():
                held = self._states.get(tp)
                if held is not None and held.current_leader_epoch == initial.current_leader_epoch:
                    continue
                partition, log = self._partition(tp)
                latest = None if log is None else log.latest_epoch
                compares = partition and log and (is_questionable(log) or needs_comparison(partition, log))
                self._states[tp] = PartitionFetchState(
                    initial.topic_id,
                    initial.init_offset,
                    None,
                    initial.current_leader_epoch,
                    0,
                    _COMPARING if compares else self._first_state(latest),
                    -1 if latest is None else latest,
                )
                self._lags.add(tp)
        self._worker.wake()

    def _first_state(self, latest_epoch: int | None) -> ReplicaState:
        return (
            ReplicaState.FETCHING if self._truncates_on_fetch and latest_epoch is not None else ReplicaState.TRUNCATING
        )

    def remove(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, PartitionFetchState]:
        """Give partitions up; their state as it was."""
        with self._lock:
            removed = {tp: self._states.pop(tp) for tp in partitions if tp in self._states}
            self._lags.remove(removed)
            self._retries.forget(removed)
            self._given.difference_update(removed)
        return removed

    def _has_any(self, partitions: Iterable[TopicPartition]) -> bool:
        return not self._given.isdisjoint(partitions)

    def _await_appends(self) -> None:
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

    @awaited()
    def step(self) -> int:
        """One round. Returns how long to wait before the next one, 0 for not at all."""
        while self._rebuilt:
            self._finish_rebuild(*self._rebuilt.popleft())
        retries = self._retries
        if retries.due:
            retries.begin_round(self._clock.monotonic_ms())
        self._truncate()
        limit_ms = max(0, retries.due[0] - self._clock.monotonic_ms()) if retries.due else None
        self._leader.wait_limit_ms = limit_ms
        fetched = self._fetch()
        moved, self._moved_high_watermarks = self._moved_high_watermarks, []
        for tp in moved:
            self._on_high_watermark(tp)
        return 0 if fetched else self._backoff_ms if limit_ms is None else limit_ms

    # ------------------------------------------------------------------ truncating

    def _truncate(self) -> None:
        now = self._clock.monotonic_ms()
        asked: dict[TopicPartition, tuple[int, int]] = {}
        compared: dict[TopicPartition, int] = {}
        with self._lock:
            for tp, state in self._wanted.unsettled():
                if not state.is_truncating(now):
                    if state.state is _COMPARING and not state.is_delayed(now):
                        compared[tp] = state.current_leader_epoch
                    continue
                log = self._partitions.get_log(tp)
                latest = None if log is None else epoch_to_compare(log)
                if latest is not None and self._version.uses_offset_for_leader_epoch:
                    asked[tp] = (state.current_leader_epoch, latest)
                else:
                    self._truncate_one(tp, state, EpochEndOffset(-1, -1))
        if compared:
            self._copies.begin_round()
            if ready := {tp: epoch for tp, epoch in compared.items() if self._admit_copy(tp, epoch)}:
                self._ask("listing offsets", partial(self._leader._offsets, ready, EARLIEST), ready, self._restore)
            self._worker.wake()
        if asked:
            request = partial(self._leader.epoch_end_offsets, asked)
            epochs = {tp: current for tp, (current, _) in asked.items()}
            self._ask("requesting leader epoch end offsets", request, epochs, self._truncate_one)

    def _admit_copy(self, tp: TopicPartition, epoch: int) -> bool:
        """A `FOREIGN` log that equals the leader's becomes this replica's own. Returns False until that is decided."""
        partition, log = self._partition(tp)
        if partition is None or log is None or partition.replica.state.history is not History.FOREIGN:
            return True
        try:
            is_copy = self._copies.is_copy(partition, log, epoch)
        except NO_ANSWER as error:
            self._log_failure("comparing a log with the leader's", error)
            with self._lock:
                self._delay(tp)
            return False
        with self._lock:
            if is_copy and tp in self._states and self._states[tp].current_leader_epoch == epoch:
                logger.info("%s: the log had no topic id, but leader %s has all its batches", tp, partition.leader_id)
                set_history(partition, History.OWN)
        if is_copy is None:
            self._retries.come_back(0)
        return is_copy is not None

    def _ask(
        self,
        what: str,
        request: Callable[[], Mapping[TopicPartition, T | ErrorCode]],
        epochs: Mapping[TopicPartition, int],
        use: Callable[[TopicPartition, PartitionFetchState, T], None],
    ) -> None:
        """Ask the leader without the lock, and `use` the answers for the partitions that are still in their epochs."""
        try:
            answers = request()
        except NO_ANSWER as error:
            self._log_failure(what, error)
            answers = {}
        with self._lock:
            for tp, epoch in epochs.items():
                state, answer = self._states.get(tp), answers.get(tp, ErrorCode.NETWORK_EXCEPTION)
                if state is not None and state.current_leader_epoch == epoch:
                    with self._asking_leader(tp, epoch):
                        if isinstance(answer, ErrorCode):
                            raise ApiError(answer)
                        use(tp, state, answer)

    def _restore(self, tp: TopicPartition, state: PartitionFetchState, leader_start: int) -> None:
        partition, log = self._partition(tp)
        if partition is None or log is None:
            self._mark_failed(tp)
            return
        truncations = partition.truncations
        may_follow = self._histories.compare(partition, log)
        if partition.replica.state.history.stays_out:
            logger.error(
                "%s: the log in %s is ahead of that of leader %s, so it keeps its files and stays out of the ISR; "
                "`odradek cluster health` names the remedy",
                tp, log.directory, partition.leader_id,
            )  # fmt: skip
            self._mark_failed(tp)
        elif not (may_follow and self._cuts.restore(partition, partition.log or log, leader_start)):
            self._delay(tp)
        elif partition.truncations != truncations:
            log = partition.log or log
            self._restart_at(tp, state, log, log.log_end_offset, lag=1)
        else:
            self._states.put_last(tp, state.with_(state=self._first_state(log.latest_epoch)))

    def _truncate_diverged(self) -> None:
        """Cut the logs that a response has shown to differ from the leader's."""
        diverged, self._diverged = self._diverged, []
        prepare_cuts((self._partitions.get(tp), state.fetch_offset, leader) for tp, state, leader, _ in diverged)
        for tp, state, leader, high_watermark in diverged:
            try:
                self._truncate_one(tp, state, leader, high_watermark)
            except Exception:
                logger.exception("%s: truncation failed", tp)
                self._mark_failed(tp)

    def _truncate_one(
        self, tp: TopicPartition, state: PartitionFetchState, leader: EpochEndOffset, leader_high_watermark: int = -1
    ) -> None:
        partition, log = self._partition(tp)
        if partition is None or log is None:
            self._mark_failed(tp)
            return
        target = truncation_target(log, state.fetch_offset, leader)
        is_cut = False
        with self._asking_leader(tp, state.current_leader_epoch):
            is_cut = self._cut(partition, log, target.offset, leader_high_watermark)
        if not is_cut:
            self._delay(tp)
            return
        done = target.completed or self._truncates_on_fetch
        log, phase = partition.log or log, ReplicaState.FETCHING if done else ReplicaState.TRUNCATING
        self._restart_at(tp, state, log, min(target.offset, log.log_end_offset), state.lag, phase)

    def _cut(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        """False if the log keeps its records for now."""
        if self._histories.finds_reused_epoch(partition, log, offset):
            tp = partition.topic_partition
            self._states.put_last(tp, self._states[tp].with_(state=_COMPARING))
            return False
        return self._truncation.truncate(partition, log, offset, leader_high_watermark)

    # ------------------------------------------------------------------ fetching

    def _item(self, tp: TopicPartition, state: PartitionFetchState, now_ms: int) -> FetchPartitionData | None:
        if not state.is_ready(now_ms) or self._traffic.rests(tp, state):
            return None
        partition = self._partitions.get(tp)
        if partition is None or (log := partition.log) is None or not may_fetch(partition, log):
            return None
        item = (
            state.topic_id,
            state.fetch_offset,
            log.log_start_offset,
            self._partition_max_bytes,
            state.current_leader_epoch,
            state.last_fetched_epoch if self._truncates_on_fetch else -1,
        )
        return tuple.__new__(FetchPartitionData, item)

    def _fetch(self) -> bool:
        with self._lock:
            self._wanted.update(self._clock.monotonic_ms())
        wanted = self._wanted.partitions
        if not wanted:
            return False
        try:
            answers = self._leader.fetch(wanted, self._wanted.take_changes())
        except NO_ANSWER as error:
            was_answered, self._was_answered = self._was_answered, False
            if was_answered and isinstance(error, OSError) and not self._worker.is_stopping:
                return True  # a leader closes a connection that one of its disks blocks, and serves the next at once
            self._log_failure("fetching", error)
            with self._lock:
                for tp in list(self._states):
                    self._delay(tp)
            return False
        self._was_answered = True
        self._failures.is_over("fetching")
        self._on_request()
        with self._lock:
            for tp, answer in answers.items():
                asked = wanted.get(tp)
                if asked is not None:
                    self._apply(tp, asked, answer)
            if self._diverged:
                self._truncate_diverged()
        if self._received:
            self._on_bytes(self._appended_bytes)
            self._traffic.received_together(self._received)
            self._received, self._appended_bytes = [], 0
        return True

    def _apply(self, tp: TopicPartition, asked: FetchPartitionData, answer: PartitionData) -> None:
        state = self._states.get(tp)
        if state is None or state.fetch_offset != asked.fetch_offset:
            return
        if not state.is_ready(self._clock.monotonic_ms() if state.delay_until_ms else 0):
            return
        if state.current_leader_epoch != asked.current_leader_epoch:
            return
        partition = self._partitions.get(tp)
        if partition is not None and not can_follow(partition, has_records=bool(answer.records)):
            hurry_topic_id(partition)
            self._delay(tp)
            return
        try:
            self._apply_one(tp, answer, state)
        except (CorruptRecordError, InvalidRecordError) as error:
            if self._failures.is_new(tp, (asked.fetch_offset, str(error))):
                logger.error("%s: invalid records at offset %d: %s", tp, asked.fetch_offset, error)
            self._delay(tp)
        except NoDescriptorError:
            self._delay(tp)
        except Exception:
            logger.exception("%s: cannot append the records fetched at offset %d", tp, asked.fetch_offset)
            self._mark_failed(tp)

    def _apply_one(self, tp: TopicPartition, answer: PartitionData, state: PartitionFetchState) -> None:
        if not answer.error_code:
            diverging = answer.diverging_epoch
            if diverging.epoch >= 0:
                leader = EpochEndOffset(diverging.epoch, diverging.end_offset)
                self._diverged.append((tp, state, leader, answer.high_watermark))
            else:
                self._append(tp, answer, state)
            return
        error = ErrorCode.of(answer.error_code)
        if error is ErrorCode.OFFSET_OUT_OF_RANGE:
            self._on_out_of_range(tp, state, answer.log_start_offset)
        elif error is ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE and self._rebuilds is not None:
            self._begin_rebuild(tp, state, self._rebuilds, answer.high_watermark)
        elif error is ErrorCode.FENCED_LEADER_EPOCH:
            self._on_fenced(tp, state.current_leader_epoch)
        elif error is ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE:
            if self._failures.is_new(tp, error):
                logger.error("%s: the next records are in the remote store, and this broker has none", tp)
            self._delay(tp)
        elif not self._retries_early(tp, error):
            logger.log(_LEVELS.get(error, logging.WARNING), "%s: the leader returned %s", tp, error.name)
            self._delay(tp)

    def _append(self, tp: TopicPartition, answer: PartitionData, state: PartitionFetchState) -> None:
        partition, log = self._partition(tp)
        if partition is None or log is None:
            self._mark_failed(tp)
            return
        records = answer.records
        next_offset = state.fetch_offset
        epoch = state.last_fetched_epoch
        if records is not None and len(records):  # type: ignore[arg-type]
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
            self._received.append((tp, partition, len(records)))  # type: ignore[arg-type]
        with partition.lock:
            log = partition.log or log
            before = log.high_watermark
            after = log.update_high_watermark(answer.high_watermark) if answer.high_watermark != before else before
            if answer.log_start_offset > log.start.deleted_below:
                log.maybe_increment_log_start_offset(answer.log_start_offset, "leader offset increment")
        if after != before:
            self._moved_high_watermarks.append(tp)
        lag = answer.high_watermark - next_offset if answer.high_watermark > next_offset else 0
        self._states.put_last(
            tp, PartitionFetchState(state.topic_id, next_offset, lag, state.current_leader_epoch, 0, state.state, epoch)
        )

    def _may_catch_up(
        self, partition: Partition, log: PartitionLog, answer: PartitionData, state: PartitionFetchState
    ) -> bool:
        tp = partition.topic_partition
        try:
            if not self._deletions.are_missed(partition, log, answer.records, answer.high_watermark):  # type: ignore[arg-type]
                return True
        except NO_ANSWER as error:
            self._log_failure("asking for removed tombstones", error)
        else:
            if self._deletions.copy_again(partition, log):
                self._restart_at(tp, state, partition.log or log, log.log_start_offset, lag=1)
                return False
        self._delay(tp)
        return False

    def _on_out_of_range(self, tp: TopicPartition, state: PartitionFetchState, recorded_start: int) -> None:
        """The leader does not have our offset: unclean leader, or its log start has moved past us."""
        partition, log = self._partition(tp)
        if partition is None or log is None:
            self._mark_failed(tp)
            return
        epoch = state.current_leader_epoch
        with self._asking_leader(tp, epoch):
            leader_end = self._leader.offset(tp, LATEST, epoch)
            if leader_end < log.log_end_offset:
                end = log.log_end_offset
                if not self._cut(partition, log, leader_end, -1):
                    self._delay(tp)
                    return
                logger.warning(
                    "%s: the leader's log end offset %d is below this replica's log end offset %d", tp, leader_end, end
                )
                log = partition.log or log
                self._restart_at(tp, state, log, log.log_end_offset, lag=leader_end - log.log_end_offset)
                return
            leader_start = self._leader.offset(tp, EARLIEST, epoch)
            offset = max(leader_start, log.log_end_offset)
            if leader_start > log.log_end_offset:
                self._cuts.start_over(partition, log, leader_start, recorded_start)
            elif (latest := log.latest_epoch or 0) > epoch and not self._truncation.doubt_last_epoch(log):
                if self._failures.is_new(tp, latest):
                    logger.error("%s: this replica has leader epoch %d, but the leader is in %d", tp, latest, epoch)
                self._delay(tp)
                return
            self._restart_at(tp, state, partition.log or log, offset, lag=max(0, leader_end - offset))

    @contextmanager
    def _asking_leader(self, tp: TopicPartition, epoch: int) -> Iterator[None]:
        """For work that asks the leader and cuts the log. It is tried again unless it is fenced or the log fails."""
        try:
            yield
        except LogError as error:
            logger.error("%s: truncation failed", tp, exc_info=error)
            self._mark_failed(tp)
        except ApiError as error:
            if error.code is ErrorCode.FENCED_LEADER_EPOCH:
                self._on_fenced(tp, epoch)
            elif not self._retries_early(tp, error.code):
                self._delay(tp)
        except (OSError, ProtocolError) as error:
            self._log_failure("listing offsets", error)
            self._delay(tp)

    def _begin_rebuild(self, tp: TopicPartition, state: PartitionFetchState, rebuilds: Rebuilds, end: int) -> None:
        partition, epoch = self._partitions.get(tp), state.current_leader_epoch

        def done(finish: Finish) -> None:
            self._rebuilt.append((tp, epoch, finish))
            self._worker.wake()

        if partition is not None and rebuilds.begin(partition, self._leader, epoch, done):
            self._states.put_last(tp, state.with_(state=ReplicaState.REBUILDING, lag=max(1, end - state.fetch_offset)))
        else:
            self._delay(tp)

    def _finish_rebuild(self, tp: TopicPartition, epoch: int, finish: Finish) -> None:
        with self._lock:
            state = self._states.get(tp)
            if state is None or state.state is not ReplicaState.REBUILDING or state.current_leader_epoch != epoch:
                return
            try:
                finish()
                log = self._partitions.get_log(tp)
            except Exception:
                logger.exception("%s: cannot continue after the remote segments", tp)
                log = None
            if log is None:
                self._mark_failed(tp)
                return
            self._restart_at(tp, state, log, log.log_end_offset, state.lag or 0)
            if log.log_end_offset == state.fetch_offset:
                self._delay(tp)

    def _restart_at(
        self,
        tp: TopicPartition,
        state: PartitionFetchState,
        log: PartitionLog,
        offset: int,
        lag: int | None,
        phase: ReplicaState = ReplicaState.FETCHING,
    ) -> None:
        epoch = -1 if log.latest_epoch is None else log.latest_epoch
        self._states.put_last(tp, state.with_(fetch_offset=offset, lag=lag, state=phase, last_fetched_epoch=epoch))

    # ------------------------------------------------------------------ helpers; all under the lock

    def _partition(self, tp: TopicPartition) -> tuple[Partition | None, PartitionLog | None]:
        """A move between log directories can replace the log, so read `partition.log` again after changing it."""
        partition = self._partitions.get(tp)
        return partition, None if partition is None else partition.log

    def _delay(self, tp: TopicPartition) -> None:
        state = self._states.get(tp)
        now = self._clock.monotonic_ms()
        if state is not None and not state.is_delayed(now):
            self._states.put_last(tp, state.with_(delay_until_ms=now + self._backoff_ms))

    def _retries_early(self, tp: TopicPartition, error: ErrorCode) -> bool:
        """A partition that this leader has never served, and may be about to, rests for less than the backoff."""
        state, now = self._states.get(tp), self._clock.monotonic_ms()
        if state is None or state.lag is not None or error not in _LEVELS:
            return False
        if (delay_ms := self._retries.delay_ms(tp, now)) is not None:
            self._states.put_last(tp, state.with_(delay_until_ms=now + delay_ms))
        return delay_ms is not None

    def _mark_failed(self, tp: TopicPartition) -> None:
        logger.warning("%s: fetching is suspended until the controller sends a newer leader epoch", tp)
        self._states.pop(tp, None)
        self._lags.remove((tp,))
        self._failed.add(tp)

    def _on_fenced(self, tp: TopicPartition, epoch: int) -> None:
        logger.info("%s: epoch %d is fenced; waiting for the controller", tp, epoch)
        self._mark_failed(tp)

    def _log_failure(self, what: str, error: BaseException) -> None:
        if not self._worker.is_stopping and self._failures.is_new(what, of_error(error)):
            logger.info("%s: %s failed: %s", self.name, what, error)


_LEVELS = {
    ErrorCode.NOT_LEADER_OR_FOLLOWER: logging.DEBUG,
    ErrorCode.UNKNOWN_LEADER_EPOCH: logging.DEBUG,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: logging.INFO,
    ErrorCode.UNKNOWN_TOPIC_ID: logging.INFO,
    ErrorCode.INCONSISTENT_TOPIC_ID: logging.INFO,
}
"""A leader returns these errors until the controller has told it of the partition."""
