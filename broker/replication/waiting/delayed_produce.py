"""The written batches of one partition that wait for its in-sync replicas, or for a sync of its log."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Any, Final

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import Target, Write
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.purgatory import DelayedOperation

_NO_TIMEOUT_MS: Final = 2**31 - 1
_EVERY_OFFSET: Final = 2**63
_settling: Final = threading.Lock()
"""Guards the writes that wait, whose partitions complete on different threads. No other lock is taken under it."""

Terms = tuple[Target, int, int]
"""The partition, the acks and the timeout in ms, which the batches of one operation have in common."""
Waiter = tuple[int, Write]
"""The last offset of a batch, and its write."""
Done = Callable[[Sequence[Any]], None]
"""Gets writes whose results are final."""


class DelayedProduce(DelayedOperation):
    """The written batches of one partition that wait for their acknowledgement.

    Each batch is released when the high watermark passes it, or fails with the partition.

    With acks=1 it waits only for the sync that `flush.messages` has asked for, and as in Kafka without a timeout. Those
    still waiting at the timeout get REQUEST_TIMED_OUT; their records stay.
    """

    __slots__ = ("_acks", "_done", "_metrics", "_partitions", "_target", "_waiters")

    def __init__(
        self, terms: Terms, waiters: list[Waiter], done: Done, partitions: Partitions, metrics: ReplicaMetrics
    ) -> None:
        """`waiters` are in log order."""
        self._target, self._acks, timeout_ms = terms
        super().__init__(_NO_TIMEOUT_MS if self._acks == 1 else timeout_ms)
        self._waiters = waiters
        self._done = done
        self._partitions = partitions
        self._metrics = metrics

    def try_complete(self) -> bool:
        """Release the batches whose wait is over.

        Several threads may check at once, because each batch is released by only one.
        """
        waiters = self._waiters
        if not waiters:
            return False
        try:
            partition = self._partitions.get_or_raise(self._target.tp)
        except ApiError as failure:
            end, error = _EVERY_OFFSET, failure.code
        else:
            log = partition.log
            if self._acks == 1:
                end, is_over = 0 if log is None else log.local.synced.message_offset, partition.has_flushed
            else:
                end, is_over = 0 if log is None else log.high_watermark, partition.has_enough_replicas
            if end <= waiters[0][0]:
                end = waiters[0][0] + 1
            is_done, error = is_over(end)
            if not is_done:
                return False
            if error and error is not ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND:
                end = _EVERY_OFFSET
        self._release(end, error)
        return not self._waiters and self.force_complete()

    safe_try_complete = check_by_turns = try_complete

    def on_complete(self) -> None:
        if count := len(self._waiters):
            self._metrics.produce_expired.mark(count)
            self._metrics.produce_expired_for(self._target.tp).mark(count)
            self._release(_EVERY_OFFSET, ErrorCode.REQUEST_TIMED_OUT)

    def _release(self, end: int, error: ErrorCode) -> None:
        """End the wait of the batches below an offset."""
        finished = []
        with _settling:
            count = bisect_left(self._waiters, (end,))
            released, self._waiters = self._waiters[:count], self._waiters[count:]
            for _, write in released:
                if error:
                    write.set_result(self._target, write.result(self._target)._replace(error=error))
                write.waiting -= 1
                if not write.waiting:
                    finished.append(write)
        if finished:
            self._done(finished)
