"""Attends to the replicas of a broker that have missing ranges, or records set aside that may return. Thread-safe."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.repair.attempt import Attempt, Checks
from odradek.broker.replication.repair.copies import Copies, NoCopyError, Waiver
from odradek.broker.replication.repair.front import awaits_start, follow_start, lacks_front, pass_lost_front
from odradek.broker.replication.repair.gaps import compare_gaps
from odradek.broker.replication.repair.peers import NO_ANSWER, Peers
from odradek.broker.replication.replica import events
from odradek.log.errors import LogError
from odradek.log.management.set_aside import drop_returned
from odradek.log.partition.damage import damage_of
from odradek.log.partition.missing import GAPS
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, Offsets
from odradek.timer.clock import Clock
from odradek.timer.news import News
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.replication.repair")

FIRST_RETRY_MS, MAX_RETRY_MS = 250, 10_000
_SHUTDOWN_MS = 30_000
_FAILURES = (NoCopyError, LogError, OSError, ApiError)


class _Rounds:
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
            self._due[tp] = self._clock.monotonic_ms(), FIRST_RETRY_MS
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
                    self._due.setdefault(tp, (self._clock.monotonic_ms() + wait_ms, min(2 * wait_ms, MAX_RETRY_MS)))
        return 0


class Repairs:
    """Resignations have a thread of their own, so that they do not wait for a long repair."""

    def __init__(self, partitions: Partitions, peers: Peers, clock: Clock, workers: Workers | None) -> None:
        self._partitions = partitions
        self._peers = peers
        self._failures = News(clock)
        self._asked: deque[tuple[GiveUp, Callable[[GivenUp], None]]] = deque()
        """Each holds up a connection, which bounds them. Lock-free: only the thread of the repairs takes any."""
        self._checks: dict[TopicPartition, Checks] = {}  # only for the thread of the repairs
        self._resignations = _Rounds("damaged-leaders", self._resign, clock, workers)
        self._repairs = _Rounds("replica-repair", self._repair, clock, workers)

    def look_at(self, partitions: Iterable[TopicPartition]) -> None:
        """Their damage or their roles have changed. Does not block."""
        for tp in partitions:
            partition = self._partitions.get(tp)
            if partition is not None and _needs_repair(partition):
                if partition.is_leader:
                    self._resignations.add(tp)
                self._repairs.add(tp)

    def give_up(self, asked: GiveUp, respond: Callable[[GivenUp], None]) -> None:
        """Does not block. Only the leader gives offsets up; the other replicas then repair theirs from it."""
        self._asked.append((asked, respond))
        self._repairs.add(TopicPartition(asked.topic, asked.partition))

    def shutdown(self) -> None:
        self._peers.close()
        self._resignations.shutdown()
        self._repairs.shutdown()

    def _resign(self, tp: TopicPartition) -> bool:
        """A leader yields to an ISR member that has less damage, so the leadership cannot go round in a circle."""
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
            partition.replica.take(events.DamageFound())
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
            if awaits_start(partition, log):
                follow_start(partition, log, self._peers)
            if _has_faults(partition, log):
                copies = Copies(self._peers, partition, log)
                if lacks_front(partition, log):
                    pass_lost_front(partition, log, copies)
                compare_gaps(partition.environment.log_manager, log, copies)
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
        return outcome


def _needs_repair(partition: Partition) -> bool:
    log = partition.log
    return log is not None and (log.notes.awaits_return or _has_faults(partition, log) or awaits_start(partition, log))


def _has_faults(partition: Partition, log: PartitionLog) -> bool:
    return bool(log.missing and (log.missing.of(*GAPS) or damage_of(log))) or lacks_front(partition, log)
