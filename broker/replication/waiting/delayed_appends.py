"""Appends of separate requests with acks=all that wait together for the in-sync replicas of one partition."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections.abc import Callable
from operator import attrgetter
from typing import Any, NamedTuple

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partitions import Partitions
from odradek.log.partition.leader_appends import Run
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.purgatory import DelayedOperation

_LAST_OFFSET = attrgetter("last_offset")
_NO_TIMEOUT_MS = 2**31 - 1


class Waiter(NamedTuple):
    """A written batch of a run."""

    last_offset: int
    sender: Any


ReplicatedCallback = Callable[[list[Waiter], ErrorCode], None]
"""Called with each append exactly once, from any thread, for one or more at a time."""


def waiters_of(run: Run) -> list[Waiter]:
    """The written batches with acks=all, or all of them if the run awaits a flush, in log order."""
    offsets, aside, needs_all_replicas, new = run.offsets, run.aside, run.needs_all_replicas, tuple.__new__
    waiters = [
        new(Waiter, (offsets[sender] + batch.last_offset_delta, sender))
        for sender, batch in run.batches.items()
        if (needs_all_replicas(sender) or run.awaits_flush) and not (aside and run.has_failed(sender))
    ]
    if aside:  # a repeated batch has the offsets of its first append
        waiters.sort(key=_LAST_OFFSET)
    return waiters


def timeout_of(timeout_ms: int, acks: int) -> int:
    """As in Kafka, the timeout of a request does not apply to acks=1."""
    return _NO_TIMEOUT_MS if acks == 1 else timeout_ms


class DelayedAppends(DelayedOperation):
    """Each append is released when the high watermark passes it, or fails with the partition.

    Those still waiting at the timeout get REQUEST_TIMED_OUT; their records stay.
    """

    def __init__(
        self,
        timeout_ms: int,
        tp: TopicPartition,
        appends: list[Waiter],
        partitions: Partitions,
        metrics: ReplicaMetrics,
        callback: ReplicatedCallback,
        acks: int = -1,
    ) -> None:
        """`appends` are in log order. With `acks` 1 they wait only for the sync that `flush.messages` has asked for."""
        super().__init__(timeout_of(timeout_ms, acks))
        self._acks = acks
        self._tp = tp
        self._waiting = appends
        self._waiting_lock = threading.Lock()  # the timeout may come during a check
        self._partitions = partitions
        self._metrics = metrics
        self._callback = callback

    def try_complete(self) -> bool:
        return self.release_replicated() and self.force_complete()

    def release_replicated(self) -> bool:
        """Call back for the appends whose wait is over. Returns whether this has released the last of them."""
        waiting = self._waiting
        if not waiting:
            return False
        try:
            partition = self._partitions.get_or_raise(self._tp)
            log = partition.log
            if self._acks == 1:
                reached, is_over = 0 if log is None else log.local.synced.message_offset, partition.has_flushed
            else:
                reached, is_over = 0 if log is None else log.high_watermark, partition.has_enough_replicas
            count = bisect_left(waiting, reached, key=_LAST_OFFSET) or 1
            done, error = is_over(waiting[count - 1].last_offset + 1)
        except ApiError as failure:
            done, error = True, failure.code
        if not done:
            return False
        if error not in (ErrorCode.NONE, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND):
            count = len(waiting)
        released = self._take(count)
        if released:
            self._callback(released, error)
        return not self._waiting

    def _take(self, count: int | None) -> list[Waiter]:
        with self._waiting_lock:
            taken = self._waiting[:count]
            self._waiting = self._waiting[len(taken) :]
        return taken

    def on_complete(self) -> None:
        expired = self._take(None)
        if expired:
            self._metrics.produce_expired.mark(len(expired))
            self._metrics.produce_expired_for(self._tp).mark(len(expired))
            self._callback(expired, ErrorCode.REQUEST_TIMED_OUT)
