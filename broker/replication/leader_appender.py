"""Appends of producers, coordinators and markers to the partitions that this broker leads, and their waits."""

from __future__ import annotations

import logging
from bisect import insort
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import filterfalse
from operator import attrgetter, itemgetter
from typing import Any, Final, Protocol

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.results import AppendResult, Target, Write
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.replication.waiting.delayed_produce import DelayedProduce, Done, Terms, Waiter
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.errors import DecompressionError, FillError, LogError, UnknownCompressionError
from odradek.log.partition.leader_appends import LogAppendInfo, Run
from odradek.log.records.append_types import AppendOrigin, drop_frames, refused, sent_bytes
from odradek.log.records.budget import Budget
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.validation.batch_checks import check_batch, check_own
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of

logger = logging.getLogger("broker.replication.leader_appender")

_COORDINATOR: Final = AppendOrigin.COORDINATOR
_NONE: Final = ErrorCode.NONE
_PRODUCER_STATE = frozenset({ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.UNKNOWN_PRODUCER_ID})
"""With these errors a producer is told the log start offset, which shows whether retention has removed its records."""
_IS_WAITING, _LAST_OFFSET = attrgetter("waiting"), itemgetter(0)

Waits = dict[Terms, list[Waiter]]
"""The written batches that wait for the replicas or for a sync."""


def refusal_of(topic: str | None, required_acks: int, internal_topics_allowed: bool) -> ErrorCode | None:
    """The error of an append that is refused whatever its records are."""
    if required_acks not in (-1, 0, 1):
        return ErrorCode.INVALID_REQUIRED_ACKS
    if topic in INTERNAL_TOPICS and not internal_topics_allowed:
        return ErrorCode.INVALID_TOPIC_EXCEPTION
    return None


class DiskFullError(ApiError):
    """An append is refused for a full disk, with NOT_ENOUGH_REPLICAS, which old clients retry too."""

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


class Place:
    """The `Target` of a write that the broker makes itself."""

    __slots__ = ("log", "partition", "tp")

    def __init__(self, tp: TopicPartition, partitions: Partitions) -> None:
        self.tp = tp
        partition = self.partition = partitions.get(tp)
        self.log = None if partition is None else partition.log

    def check(self, records: Any, origin: AppendOrigin) -> CheckedBatch:
        """Check records, whatever that costs, and without a lock. A fault fails their append."""
        log = self.log
        if log is None:  # the append replaces this with the partition's own error
            return refused(records, ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER))
        try:
            return (origin is _COORDINATOR and check_own(records, log.local.config)) or check_batch(
                records, origin, log.local.config, Budget(log.env.clock.wall_ms(), log.env.clock.monotonic_ns)
            )
        except Exception as error:
            return refused(records, error)


class LeaderAppender:
    """The one way to the log of a leader: `append`, and then `await_replicas`.

    Thread-safe. Purgatory checks go on the action queue, because the caller may hold locks.
    """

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

    def refuse(self, tp: TopicPartition, refusal: ErrorCode, size: int) -> AppendResult:
        """The result for `size` bytes that may not be appended. As in Kafka, invalid acks count for no topic."""
        if refusal is not ErrorCode.INVALID_REQUIRED_ACKS:
            self._metrics.append_failed(tp.topic, refusal, size)
        return AppendResult(refusal)

    def append(
        self, writes: Sequence[Write], origin: AppendOrigin, is_given_up: Callable[[], bool] | None = None
    ) -> Waits:
        """Write each partition's batches together, and give every write its results.

        `is_given_up` is asked after a disk has been slow; if so, the remaining partitions are not written.
        """
        runs: dict[Target, Run] = {}
        for write in writes:
            for target, batch in write.batches.items():
                if target not in runs:
                    runs[target] = Run(origin, _needs_all_replicas)
                runs[target].batches[write] = batch
            if write.guards or write.transaction_version:
                _add_transaction(write, runs)
        availability = self.availability
        fence, dragging_checks = availability.fence, availability.disks.dragging_checks
        for target, run in runs.items():
            if is_given_up is not None and availability.disks.dragging_checks != dragging_checks and is_given_up():
                run.fail(ApiError(ErrorCode.REQUEST_TIMED_OUT))
                self._count_each(target.tp, run)
            else:
                self._append_run(target.tp, run, target.partition)
        # A coordinator's writes need no such check: they wait for the replicas, which have a new leader.
        if availability.fence != fence and origin is AppendOrigin.CLIENT:
            self._fail_fenced(runs, fence)
        return _hand_out(runs)

    def await_replicas(self, writes: Sequence[Write], waits: Waits, done: Done) -> None:
        """Pass each write to `done` once, when its results are final: at once, or later on any thread."""
        if not waits:
            done(writes)
            return
        finished = list(filterfalse(_IS_WAITING, writes))
        try:
            for terms, waiters in waits.items():
                operation = DelayedProduce(terms, waiters, done, self._partitions, self._metrics)
                self._delayed.produce.try_complete_else_watch(operation, (terms[0].tp,), has_looked=True)
        finally:
            if finished:
                done(finished)

    def _fail_fenced(self, runs: dict[Target, Run], fence: int) -> None:
        """Fail the partitions that were fenced since `fence`, also those written before the call that hung."""
        for target, run in runs.items():
            if self.availability.is_fenced(target.tp, target.partition, fence):
                written = filterfalse(run.has_failed, run.batches)
                run.special_results |= dict.fromkeys(written, ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER))

    def _append_run(self, tp: TopicPartition, run: Run, partition: Partition | None) -> None:
        try:
            partition = partition or self._partitions.get_or_raise(tp)
            if self.availability.disks.is_blocking:
                self.availability.require(tp, run.origin)
            if (guard := self.guard) is not None and (refusals := guard.refusals(partition, run)):
                moved = _append_the_others(partition, run, refusals)
            else:
                moved = partition.append_run(run)
        except Exception as error:
            run.fail(error)
            moved = False
        if self._delayed.is_watched(tp):
            # Followers wait for the log end, consumers and producers for the high watermark.
            check = self._delayed.check_all if moved else self._delayed.fetch.check_and_complete
            self._action_queue.add(partial(check, tp))
        if run.special_results:
            self._count_each(tp, run)
        else:
            self._metrics.appended(tp.topic, run.size, run.end_offset - run.first_offset, len(run.batches))

    def _count_each(self, tp: TopicPartition, run: Run) -> None:
        for sender in run.batches:
            self._count(tp, run, sender)
        for outcome in run.special_results.values():
            if isinstance(outcome, Exception):
                drop_frames(outcome)

    def _count(self, tp: TopicPartition, run: Run, sender: Any) -> None:
        outcome, batch = run.special_results.get(sender), run.batches[sender]
        if not isinstance(outcome, Exception):
            self._metrics.appended(tp.topic, sent_bytes(batch), batch.last_offset_delta + 1)
            if outcome is not None and outcome.conversion is not None:
                self._metrics.produce_converted(tp.topic, outcome.conversion.records)
            return
        code, _ = error_of(outcome)
        if code is ErrorCode.UNKNOWN_SERVER_ERROR:
            # Bytes that cannot be decompressed are the producer's fault, not one of this code.
            of_client = isinstance(outcome, DecompressionError | UnknownCompressionError)
            logger.error("append to %s failed: %s", tp, outcome, exc_info=None if of_client else outcome)
        self._metrics.append_failed(tp.topic, code, sent_bytes(batch))
        if isinstance(outcome, LogError):
            self._metrics.refused(outcome.faults)


def _needs_all_replicas(write: Write) -> bool:
    return write.acks == -1


def _add_transaction(write: Write, runs: dict[Target, Run]) -> None:
    for target in write.batches:
        run = runs[target]
        if write.transaction_version:
            run.transaction_versions = {**run.transaction_versions, write: write.transaction_version}
        if write.guards and target in write.guards:
            run.guards = {**run.guards, write: write.guards[target]}


def _hand_out(runs: dict[Target, Run]) -> Waits:
    """Give the writes their results. Returns the batches that have to wait, in log order for each partition."""
    waits: Waits = {}
    for target, run in runs.items():
        index, offsets, special_results, may_wait = (
            target.tp.partition,
            run.offsets,
            run.special_results,
            not run.is_replicated,
        )
        for write, batch in run.batches.items():
            if write not in special_results:
                write.rows[target] = index, _NONE, offsets[write], -1, run.log_start_offset, (), None, None
            else:
                write.set_result(target, result := _as_result(special_results[write], run.log_start_offset))
                if result.error:
                    continue
            if may_wait and (write.acks == -1 or (write.acks and run.awaits_flush)):
                write.waiting += 1
                waiters = waits.setdefault((target, write.acks, write.timeout_ms), [])
                waiter = offsets[write] + batch.last_offset_delta, write
                if special_results:  # a repeated batch has the offsets of its first append
                    insort(waiters, waiter, key=_LAST_OFFSET)
                else:
                    waiters.append(waiter)
    return waits


def _append_the_others(partition: Partition, run: Run, refusals: Mapping[Any, Exception]) -> bool:
    batches = run.batches
    run.batches = {sender: batch for sender, batch in batches.items() if sender not in refusals}
    try:
        return bool(run.batches) and partition.append_run(run)
    finally:
        run.batches = batches
        run.special_results |= refusals


def _as_result(outcome: LogAppendInfo | Exception, log_start_offset: int) -> AppendResult:
    if not isinstance(outcome, Exception):
        return AppendResult(_NONE, outcome.first_offset, outcome.log_append_time, outcome.log_start_offset)
    code, message = error_of(outcome)
    if isinstance(outcome, DiskFullError | FillError):
        return AppendResult(code, error_message=message)
    record_errors: Sequence[Any] = getattr(outcome, "record_errors", ())
    if not record_errors:  # another message goes to the producer only if it says what is wrong with its records
        return AppendResult(code, log_start_offset=log_start_offset if code in _PRODUCER_STATE else -1)
    return AppendResult(code, -1, -1, log_start_offset, record_errors, message)
