"""Appends of separate requests with acks=all that wait together for the in-sync replicas of one partition."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections.abc import Callable
from operator import attrgetter
from typing import Any, NamedTuple

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partitions import Partitions
from odradek.log.partition._leader_appends import Append, Run
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.purgatory import DelayedOperation

ReplicatedCallback = Callable[[list[Append], ErrorCode], None]
"""Called with each append exactly once, from any thread, for one or more at a time."""

_LAST_OFFSET = attrgetter("last_offset")


class _Waiter(NamedTuple):
    """A written batch of a run. It waits in place of an `Append`."""

    last_offset: int
    sender: Any


def _waiters_of(run: Run) -> list[Any]:
    """The written batches with acks=all, in log order."""
    offsets, aside, needs_all_replicas, new = run.offsets, run.aside, run.needs_all_replicas, tuple.__new__
    waiters = [
        new(_Waiter, (offsets[sender] + batch.last_offset_delta, sender))
        for sender, batch in run.batches.items()
        if needs_all_replicas(sender) and not (aside and run.has_failed(sender))
    ]
    if aside:  # a repeated batch has the offsets of its first append
        waiters.sort(key=_LAST_OFFSET)
    return waiters


class DelayedAppends(DelayedOperation):
    """Each append is released when the high watermark passes it, or fails with the partition.

    Those still waiting at the timeout get REQUEST_TIMED_OUT; their records stay.
    """

    def __init__(
        self,
        timeout_ms: int,
        tp: TopicPartition,
        appends: list[Append],
        partitions: Partitions,
        metrics: ReplicaMetrics,
        callback: ReplicatedCallback,
    ) -> None:
        """`appends` are in log order."""
        super().__init__(timeout_ms)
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
            count = 1 if log is None else bisect_left(waiting, log.high_watermark, key=_LAST_OFFSET) or 1
            done, error = partition.has_enough_replicas(waiting[count - 1].last_offset + 1)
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

    def _take(self, count: int | None) -> list[Append]:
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
