"""Attends to the replicas of a broker that have missing ranges, or records set aside that may return. Thread-safe."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.repair.attempt import Attempt, Checks
from odradek.broker.replication.repair.copies import UNREADABLE, Copies, Copy, NoCopyError, Waiver
from odradek.broker.replication.repair.peers import NO_ANSWER, Peers
from odradek.broker.replication.replica.events import DamageFound
from odradek.broker.replication.replica.remote_tier import remote_tier_of
from odradek.log.cleaner.compacted import compacted_below
from odradek.log.errors import LogError
from odradek.log.management.lacking_records import proves_loss
from odradek.log.management.lost_markers import Undecided
from odradek.log.management.manager import LogManager
from odradek.log.management.set_aside import drop_returned
from odradek.log.management.splice import Batch, record_loss
from odradek.log.partition.damage import change_gaps, damage_of, stored_from
from odradek.log.partition.missing import GAPS, LossCause, overlaps
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start import events
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.value import Front
from odradek.log.segments.batch_scan import first_offset_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, Offsets, UndecidedTransaction
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock
from odradek.timer.news import News
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.replication.repair.repairs")

_RETRY_MS = Backoff(250, 10_000)
_SHUTDOWN_MS = 30_000
_FAILURES = (NoCopyError, LogError, OSError, ApiError)


class RepairSchedule:
    """Calls `attend` for each partition that is due, until that returns True. Its thread starts with the first."""

    def __init__(
        self, name: str, attend: Callable[[TopicPartition], bool], clock: Clock, workers: Workers | None
    ) -> None:
        self._attend = attend
        self._clock = clock
        self._new_worker = partial(Worker, name, self._step, clock, workers=workers)
        self._lock = threading.Lock()
        self._worker: Worker | None = None
        self._is_stopped = False
        self._due: dict[TopicPartition, tuple[int, int]] = {}
        """When, and the wait after that."""

    def add(self, tp: TopicPartition) -> None:
        with self._lock:
            if self._is_stopped:
                return
            self._due[tp] = self._clock.monotonic_ms(), _RETRY_MS.first
            if self._worker is None:
                self._worker = self._new_worker()
                self._worker.start()
            self._worker.wake()

    def shutdown(self) -> None:
        with self._lock:
            self._is_stopped = True
        if self._worker is not None:
            self._worker.stop(_SHUTDOWN_MS)

    def _step(self) -> int | None:
        with self._lock:
            if not self._due:
                return None
            tp = min(self._due, key=self._due.__getitem__)
            due_ms, wait_ms = self._due[tp]
            if (early_ms := due_ms - self._clock.monotonic_ms()) > 0:
                return early_ms
            del self._due[tp]
        is_done = False
        try:
            is_done = self._attend(tp)
        finally:
            if not is_done:
                with self._lock:
                    self._due.setdefault(tp, (self._clock.monotonic_ms() + wait_ms, _RETRY_MS.following(wait_ms)))
        return 0


class Repairs:
    """Repairs damaged replicas, and has damaged leaders resign.

    Resignations have a thread of their own, so that they do not wait for a long repair.
    """

    def __init__(self, partitions: Partitions, peers: Peers, clock: Clock, workers: Workers | None) -> None:
        self._partitions = partitions
        self._peers = peers
        self._failures = News(clock)
        self._asked: deque[tuple[GiveUp, Callable[[GivenUp], None]]] = deque()
        """Each holds up a connection, which bounds them. Lock-free: only the thread of the repairs takes any."""
        self._checks: dict[TopicPartition, Checks] = {}  # only for the thread of the repairs
        self._resignations = RepairSchedule("damaged-leaders", self._resign, clock, workers)
        self._repairs = RepairSchedule("replica-repair", self._repair, clock, workers)

    def look_at(self, partitions: Iterable[TopicPartition]) -> None:
        """Schedule the repairs and resignations that these partitions need, after their damage or roles have changed.

        It does not block.
        """
        for tp in partitions:
            partition = self._partitions.get(tp)
            if partition is not None and _needs_repair(partition):
                if partition.is_leader:
                    self._resignations.add(tp)
                self._repairs.add(tp)

    def give_up(self, asked: GiveUp, respond: Callable[[GivenUp], None]) -> None:
        """Queue an operator's request to give up lost offsets, without blocking.

        Only the leader gives offsets up; the other replicas then repair theirs from it.
        """
        self._asked.append((asked, respond))
        self._repairs.add(TopicPartition(asked.topic, asked.partition))

    def shutdown(self) -> None:
        self._peers.close()
        self._resignations.shutdown()
        self._repairs.shutdown()

    def _resign(self, tp: TopicPartition) -> bool:
        """Have a damaged leader yield to an ISR member with less damage. Returns False if it must be looked at again.

        Since the successor has less, the leadership cannot go round in a circle.
        """
        partition = self._partitions.get(tp)
        log = None if partition is None else partition.leader_log()
        if partition is None or log is None or not (damage := damage_of(log)):
            return True
        own, epoch = partition.replica.state, partition.leader_epoch
        count = sum(each.last_offset + 1 - each.first_offset for each in damage)
        if not own.guidance.is_guarded or not self._has_better_replica(partition, count):
            return False
        with partition.lock:
            if not partition.is_leader or partition.leader_epoch != epoch or not damage_of(log):
                return False
            partition.replica.take(DamageFound())
        logger.warning("%s: resigning as leader, since another replica has less damage", tp)
        partition.environment.report(partition)
        return True

    def _has_better_replica(self, partition: Partition, damaged_offsets: int) -> bool:
        for broker in (each for each in self._peers.others(partition) if each in partition.isr_state.isr):
            with suppress(*NO_ANSWER):
                summary = self._peers.summary(partition, broker)
                if summary is not None and sum(each.end - each.start for each in summary.damage) < damaged_offsets:
                    return True
        return False

    def _repair(self, tp: TopicPartition) -> bool:
        while self._asked:
            asked, respond = self._asked.popleft()
            outcome = GivenUp(error_code=ErrorCode.UNKNOWN_SERVER_ERROR)
            try:
                outcome = self._give_up(asked)
            finally:
                respond(outcome)
        partition = self._partitions.get(tp)
        log = None if partition is None else partition.log
        if partition is None or log is None or not _needs_repair(partition):
            self._failures.is_over(tp)
            self._checks.pop(tp, None)
            return True
        try:
            if _awaits_start(partition, log):
                _follow_start(partition, log, self._peers)
            if _has_faults(partition, log):
                copies = Copies(self._peers, partition, log)
                if _lacks_front(partition, log):
                    _pass_lost_front(partition, log, copies)
                _compare_gaps(partition.environment.log_manager, log, copies)
                Attempt(partition, log, copies, self._checks.setdefault(tp, {})).repair()
            elif log.notes.awaits_return and partition.replica.state.is_in_isr and not partition.replica.state.doubt:
                drop_returned(log)
        except _FAILURES as error:
            if self._failures.is_new(tp, type(error)):
                logger.warning("%s: cannot be repaired yet; retrying: %s", tp, error)
        return False  # the next round sees whether something is left

    def _give_up(self, asked: GiveUp) -> GivenUp:
        partition, outcome = self._partitions.get(TopicPartition(asked.topic, asked.partition)), GivenUp()
        log = None if partition is None else partition.leader_log()
        if partition is None or log is None:
            return GivenUp(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
        waiver = Waiver.ALSO_UNREACHED if asked.is_forced else Waiver.DAMAGED_EVERYWHERE
        attempt = Attempt(partition, log, Copies(self._peers, partition, log, waiver), {})
        try:
            attempt.repair()
        except _FAILURES as error:
            code = ErrorCode.REPLICA_NOT_AVAILABLE if isinstance(error, NoCopyError) else ErrorCode.KAFKA_STORAGE_ERROR
            outcome.error_code, outcome.error_message = code, str(error)
        outcome.offsets = [Offsets(start=each.start, end=each.stop) for each in attempt.given_up]
        outcome.undecided = describe_undecided({log.topic_partition: attempt.undecided})
        return outcome


def describe_undecided(found: Mapping[TopicPartition, Iterable[Undecided]]) -> list[UndecidedTransaction]:
    """The transactions whose outcomes were given up, as a response has them."""
    return [
        UndecidedTransaction(topic=tp.topic, partition=tp.partition, **each._asdict())
        for tp, transactions in found.items()
        for each in transactions
    ]


def _needs_repair(partition: Partition) -> bool:
    log = partition.log
    return log is not None and (log.notes.awaits_return or _has_faults(partition, log) or _awaits_start(partition, log))


def _has_faults(partition: Partition, log: PartitionLog) -> bool:
    return bool(log.losses.missing and (log.losses.missing.of(*GAPS) or damage_of(log))) or _lacks_front(partition, log)


def _compare_gaps(logs: LogManager, log: PartitionLog, copies: Copies) -> None:
    """Compares the gaps between a log's segments with the other copies, and blocks meanwhile.

    | A gap, if the other copies have answered | Is |
    |---|---|
    | No copy has records there, or the log's own batches show compaction up to it | Left as it is |
    | The log has shrunk since its clean stop, or no compaction could have left the gaps | Damage |
    | Otherwise | Left as it is, with a warning |
    """
    held: dict[range, Copy] = {}
    undecided = []
    for gap in log.losses.missing.of(*GAPS):
        offsets = range(max(gap.start, log.local_log_start_offset), min(gap.stop, log.log_end_offset))
        answers = [_has_records(copy, offsets) for copy in copies.all] if offsets else []
        if any(answers):
            held[offsets] = copies.all[answers.index(True)]
        elif offsets and (copies.unreached or None in answers[: len(copies.replicas)]):
            undecided.append(gap)
    if held:
        for gap in held if log.losses.missing.of(LossCause.SHRUNK) else _lost(logs, log, copies, held):
            record_loss(log, gap.start)
    change_gaps(log, lambda known: (each for each in known if each.cause not in GAPS or each.offsets in undecided))


def _lost(logs: LogManager, log: PartitionLog, copies: Copies, held: dict[range, Copy]) -> Sequence[range]:
    start = compacted_below(log, logs.first_dirty_offset(log), reads=True)
    gaps = [gap for gap in held if gap.start >= start]

    def theirs() -> Iterator[Batch]:
        for gap in gaps:
            yield from copies.fetch(gap, [held[gap], *copies.all], is_compacted=True)

    if not gaps or proves_loss(log, start, gaps, theirs):
        return gaps
    logger.warning(
        "%s: %s has records at the offsets %d to %d, and this replica has none; compaction may have removed them, so "
        "the log stays as it is",
        log.topic_partition, held[gaps[0]].name, gaps[0].start, gaps[0].stop - 1,
    )  # fmt: skip
    return ()


def _has_records(copy: Copy, offsets: range) -> bool | None:
    """Whether the copy has records at these offsets, or None if it does not tell.

    One that is damaged there may have had some.
    """
    if overlaps(offsets, copy.damage):
        return True
    try:
        with closing(copy.read(offsets)) as batches:
            return first_offset_of(next(batches)) < offsets.stop
    except (*UNREADABLE, StopIteration):
        return None


def _front(partition: Partition, log: PartitionLog) -> Front:
    """What the replica sees of its first files.

    Call this before reading the start, or a deletion between the two would look like missing files.
    """
    is_damaged, replicas = bool(log.losses.missing and damage_of(log)), len(partition.assignment)
    return Front(stored_from(log), log.local_log_start_offset, is_damaged, partition.is_leader, replicas)


def _lacks_front(partition: Partition, log: PartitionLog) -> bool:
    """Whether the log's first files are gone, so that all copies must be asked for them. It does not block."""
    front = _front(partition, log)
    return log.start.asks_copies(front)


def _pass_lost_front(partition: Partition, log: PartitionLog, copies: Copies) -> None:
    """Move the start of a log that `_lacks_front` past the records that no copy has.

    Raises `ApiError` if the store does not answer.
    """
    is_tiered, old = log.config.remote_storage_enable, log.recorded_start
    if copies.unreached or not (is_tiered or log.env.may_expire(log.topic_partition)):
        return  # as for retention, the store may know the topic as tiered
    own, committed, others = stored_from(log), log.high_watermark, tuple(each.stored_from for each in copies.replicas)
    answers = events.CopiesAnswered(own, others, committed, is_in_store=False)
    if is_tiered and answers.gone_below > old:  # an outage of the store must not hold up any other repair
        answers = answers._replace(is_in_store=remote_tier_of(partition.environment.remote_tier).has_records(log))
    with partition.lock:
        if log.high_watermark < committed or log.recorded_start != old:
            return  # the answers are out of date
        effects = log.offsets.change_start(answers, "no copy has the earlier segments")
        if (start := log.recorded_start) == old:
            return
        partition.changes.announce()
    log.start_file.store()
    if Effect.WARN_OF_LOSS in effects:
        logger.warning(
            "%s: the files of the offsets %d to %d are gone on every replica, so the log now starts at %d",
            log.topic_partition, old, start - 1, start,
        )  # fmt: skip


def _awaits_start(partition: Partition, log: PartitionLog) -> bool:
    """Whether a follower has to ask its leader about missing first files. It does not block."""
    if partition.is_leader or partition.leader_id not in partition.assignment:
        return False
    front = _front(partition, log)
    return log.start.asks_leader(front)


def _follow_start(partition: Partition, log: PartitionLog, peers: Peers) -> None:
    """Ask the leader which offsets it has passed, and pass them too, for a log that `_awaits_start`.

    Fetches carry only deletions.
    """
    leader = partition.leader_id
    log.offsets.change_start(events.LeaderAsked(_front(partition, log)))
    try:
        summary = None if leader is None else peers.summary(partition, leader)
    except NO_ANSWER:
        return
    with partition.lock:
        for each in () if summary is None else summary.passed:
            passed = events.LeaderPassed(range(each.start, each.end), log.high_watermark)
            effects = log.offsets.change_start(passed, "the leader has found no copy of the earlier segments")
            if Effect.ASK_AGAIN in effects:
                return
        log.offsets.change_start(events.LeaderAnswered(_front(partition, log)))
    log.start_file.store()
