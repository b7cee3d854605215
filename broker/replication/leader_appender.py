"""Appends to partitions that this broker leads: the write, its metrics, and the wait for the in-sync replicas."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.replication.waiting.delayed_appends import DelayedAppends, ReplicatedCallback, Waiter
from odradek.broker.replication.waiting.delayed_produce import DelayedProduce, ProduceCallback
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.errors import DecompressionError, LogError, UnknownCompressionError
from odradek.log.partition.leader_appends import LogAppendInfo, Run
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import VerificationGuard
from odradek.log.records.append_types import AppendOrigin, drop_frames
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of

logger = logging.getLogger("broker.replication.replica_manager")

_NONE: Final = ErrorCode.NONE
_REPLICATED: Final = True, _NONE
_PRODUCER_STATE = frozenset({ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID})
"""With these errors a producer is told the log start offset, which shows whether retention has removed its records."""


def refusal_of(topic: str | None, required_acks: int, internal_topics_allowed: bool) -> ErrorCode | None:
    """The error of an append that is refused whatever its records are."""
    if required_acks not in (-1, 0, 1):
        return ErrorCode.INVALID_REQUIRED_ACKS
    if topic in INTERNAL_TOPICS and not internal_topics_allowed:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return None


class DiskFullError(ApiError):
    """Old clients retry this code too."""

    def __init__(self, broker: int, directory: str, state: str = "full") -> None:
        message = f"The disk of log directory {directory} on broker {broker} is {state}"
        super().__init__(ErrorCode.NOT_ENOUGH_REPLICAS, message)


class Guard(Protocol):
    """Decides what fits while a replica's disk is nearly full: see `health/full_disks.py`."""

    def refusals(self, partition: Partition, run: Run) -> dict[Any, DiskFullError]:
        """By sender, for the batches that a full disk keeps out. The others are about to be appended."""

    def shortage(self, partition: Partition, earlier_bytes: int, size: int) -> DiskFullError | None:
        """Why a producer's `size` bytes would not fit after `earlier_bytes`, although no needed disk is full."""

    def has_room(self, partition: Partition, size: int, wake: Callable[[], None]) -> bool:
        """Whether `size` bytes fit now. If not, `wake` is called when it is worth asking again."""


class Write(NamedTuple):
    """Records for several partitions, whose results go to one callback. See `ReplicaManager.append_records`."""

    entries: Mapping[TopicPartition, Any]
    callback: ProduceCallback
    guards: Mapping[TopicPartition, VerificationGuard]
    transaction_version: int


class LeaderAppender:
    """Thread-safe. Purgatory checks go on the action queue, because the caller may hold locks."""

    def __init__(
        self, partitions: Partitions, delayed: DelayedOperations, metrics: ReplicaMetrics, action_queue: ActionQueue
    ) -> None:
        self._partitions = partitions
        self.availability = partitions.availability
        self.guard: Guard | None = None
        """None unless a replica's disk is nearly full. Lock-free: each use reads it once."""
        self._delayed = delayed
        self._metrics = metrics
        self._action_queue = action_queue

    def refuse(self, tp: TopicPartition, refusal: ErrorCode, size: int) -> PartitionAppendResult:
        """The result for `size` bytes that may not be appended. As in Kafka, invalid acks count for no topic."""
        if refusal is not ErrorCode.INVALID_REQUIRED_ACKS:
            self._metrics.append_failed(tp.topic, refusal, size)
        return PartitionAppendResult(refusal)

    def append_writes(
        self,
        timeout_ms: int,
        required_acks: int,
        writes: Sequence[Write],
        origin: AppendOrigin,
        allows_internal: bool,
        is_given_up: Callable[[], bool] | None = None,
    ) -> None:
        """Append with one run for each partition, and acknowledge each write. A sender is its place in `writes`.

        `is_given_up` is asked after a disk has been slow; if so, the remaining partitions are not written.
        """
        disks = self.availability.disks
        slow_checks = disks.slow_checks
        sent: dict[TopicPartition, dict[int, Any]] = {}
        for number, write in enumerate(writes):
            for tp, records in write.entries.items():
                sent.setdefault(tp, {})[number] = records
        versions = {number: write.transaction_version for number, write in enumerate(writes)}
        guarded = [(number, write.guards) for number, write in enumerate(writes) if write.guards]
        results: list[dict[TopicPartition, PartitionAppendResult]] = [{} for _ in writes]
        are_replicated, awaits_flush = True, False
        for tp, batches in sent.items():
            refusal = refusal_of(tp.topic, required_acks, allows_internal)
            if disks.slow_checks != slow_checks and is_given_up is not None and is_given_up():
                refusal = ErrorCode.REQUEST_TIMED_OUT
            if refusal is not None:
                for number, records in batches.items():
                    results[number][tp] = self.refuse(tp, refusal, len(records))
                continue
            run = Run(origin, lambda _: required_acks == -1)
            run.guards, run.transaction_versions = {number: guards.get(tp) for number, guards in guarded}, versions
            are_replicated &= self.append_records(tp, run, batches.items())
            awaits_flush |= run.awaits_flush
            for number in batches:
                result = results[number][tp] = self.result_of(run, number)
                if run.batches[number].memory_bytes and not result.error:
                    result.conversion = run.info(number).conversion
        for write, of_write in zip(writes, results, strict=True):
            if are_replicated:
                write.callback(of_write)
            elif awaits_flush and required_acks == 1:
                self._wait(timeout_ms, required_acks, of_write, write.callback)
            else:
                self.acknowledge(timeout_ms, required_acks, of_write, write.callback)

    def append_records(self, tp: TopicPartition, run: Run, sent: Iterable[tuple[Any, Any]]) -> bool:
        """`append_run` for senders and their records, which are checked here."""
        partition = self._partitions.get(tp)
        run.add(sent, self._log_for(tp, partition))
        return self.append_run(tp, run, partition)

    def _log_for(self, tp: TopicPartition, partition: Partition | None) -> PartitionLog | Exception:
        """The log to check records for. An append replaces the error with the partition's own."""
        partition = partition or self._partitions.get(tp)
        log = None if partition is None else partition.log
        return ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER) if log is None else log

    def append_run(self, tp: TopicPartition, run: Run, partition: Partition | None) -> bool:
        """Append checked batches. Returns whether those that were written are replicated already."""
        try:
            partition = partition or self._partitions.get_or_raise(tp)
            if self.availability.disks.is_blocking:
                self.availability.require(tp, run.origin)
            if (guard := self.guard) is not None and (refusals := guard.refusals(partition, run)):
                moved = _append_the_others(partition, run, refusals)
            else:
                moved = partition.append_run(run)
            is_replicated = moved and partition.has_enough_replicas(run.end_offset) == _REPLICATED
        except Exception as error:
            run.fail(error)
            moved = is_replicated = False
        if self._delayed.is_watched(tp):
            # Followers wait for the log end, consumers and producers for the high watermark.
            check = self._delayed.check_all if moved else self._delayed.fetch.check_and_complete
            self._action_queue.add(partial(check, tp))
        if run.aside:
            for sender in run.batches:
                self._count(tp, run, sender)
            for outcome in run.aside.values():
                if isinstance(outcome, Exception):
                    drop_frames(outcome)
        else:
            self._metrics.appended(tp.topic, run.size, run.end_offset - run.first_offset, len(run.batches))
        return is_replicated

    def _count(self, tp: TopicPartition, run: Run, sender: Any) -> None:
        outcome, batch = run.aside.get(sender), run.batches[sender]
        if not isinstance(outcome, Exception):
            self._metrics.appended(tp.topic, batch.sent_bytes, batch.last_offset_delta + 1)
            if outcome is not None and outcome.conversion is not None:
                self._metrics.produce_converted(tp.topic, outcome.conversion.records)
            return
        code, _ = error_of(outcome)
        if code is ErrorCode.UNKNOWN_SERVER_ERROR:
            # Bytes that cannot be decompressed are the producer's fault, not one of this code.
            of_client = isinstance(outcome, DecompressionError | UnknownCompressionError)
            logger.error("append to %s failed: %s", tp, outcome, exc_info=None if of_client else outcome)
        self._metrics.append_failed(tp.topic, code, batch.sent_bytes)
        if isinstance(outcome, LogError):
            self._metrics.refused(outcome.faults)

    def result_of(self, run: Run, sender: Any) -> PartitionAppendResult:
        """The outcome of a batch in the terms of a response. The last offset is known while the run has the batch."""
        if sender in run.aside:
            return _as_result(run.aside[sender], run.log_start_offset)
        first, batch = run.offsets[sender], run.batches.get(sender)
        return PartitionAppendResult(
            _NONE, first, first + batch.last_offset_delta if batch else -1, -1, run.log_start_offset
        )

    def acknowledge(
        self,
        timeout_ms: int,
        required_acks: int,
        results: dict[TopicPartition, PartitionAppendResult],
        callback: ProduceCallback,
    ) -> None:
        """Call back with the results of one request, with acks=all once each of its partitions is replicated."""
        if required_acks == -1:
            for tp, result in results.items():
                if result.error is _NONE and not self.is_replicated(tp, result.last_offset):
                    self._wait(timeout_ms, required_acks, results, callback)
                    return
        callback(results)

    def _wait(
        self,
        timeout_ms: int,
        acks: int,
        results: dict[TopicPartition, PartitionAppendResult],
        callback: ProduceCallback,
    ) -> None:
        operation = DelayedProduce(timeout_ms, results, self._partitions, self._metrics, callback, acks)
        self._delayed.produce.try_complete_else_watch(operation, list(results))

    def await_replication(
        self, tp: TopicPartition, group: list[Waiter], timeout_ms: int, callback: ReplicatedCallback, acks: int
    ) -> None:
        """Call back for written batches of separate requests, given in log order, as the replicas reach them."""
        operation = DelayedAppends(timeout_ms, tp, group, self._partitions, self._metrics, callback, acks)
        self._delayed.produce.try_complete_else_watch(operation, (tp,), has_looked=True)

    def is_replicated(self, tp: TopicPartition, last_offset: int) -> bool:
        """Whether an append with acks=all up to this offset has succeeded already."""
        partition = self._partitions.get(tp)
        return partition is not None and partition.has_enough_replicas(last_offset + 1) == _REPLICATED


def _append_the_others(partition: Partition, run: Run, refusals: Mapping[Any, Exception]) -> bool:
    batches = run.batches
    run.batches = {sender: batch for sender, batch in batches.items() if sender not in refusals}
    try:
        return bool(run.batches) and partition.append_run(run)
    finally:
        run.batches = batches
        run.aside |= refusals


def _as_result(outcome: LogAppendInfo | Exception, log_start_offset: int) -> PartitionAppendResult:
    if isinstance(outcome, Exception):
        code, message = error_of(outcome)
        if isinstance(outcome, DiskFullError):
            return PartitionAppendResult(code, error_message=message)
        record_errors: Sequence[Any] = getattr(outcome, "record_errors", ())
        if not record_errors:  # another message goes to the producer only if it says what is wrong with its records
            return PartitionAppendResult(code, -1, -1, -1, log_start_offset if code in _PRODUCER_STATE else -1)
        return PartitionAppendResult(code, -1, -1, -1, log_start_offset, record_errors, message)
    result = PartitionAppendResult(
        _NONE, outcome.first_offset, outcome.last_offset, outcome.log_append_time, outcome.log_start_offset
    )
    result.conversion = outcome.conversion
    return result
