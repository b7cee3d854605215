"""A produce with acks=all that waits for the in-sync replicas."""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.replication.waiting.delayed_appends import DelayedAppends, Waiter, timeout_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.purgatory import DelayedOperation

ProduceCallback = Callable[[dict[TopicPartition, PartitionAppendResult]], None]


class DelayedProduce(DelayedOperation):
    """Complete when every partition that was appended has its high watermark beyond the append, or has failed.

    Partitions still waiting at the timeout answer REQUEST_TIMED_OUT; their records stay.
    """

    def __init__(
        self,
        timeout_ms: int,
        results: dict[TopicPartition, PartitionAppendResult],
        partitions: Partitions,
        metrics: ReplicaMetrics,
        callback: ProduceCallback,
        acks: int = -1,
    ) -> None:
        """For `acks` 1, see `DelayedAppends`."""
        super().__init__(timeout_of(timeout_ms, acks))
        self._results = results
        self._callback = callback
        # One wait for each partition. They are checked and expired from here, and are in no purgatory themselves.
        self._waits = []
        for tp, result in results.items():
            if result.error is ErrorCode.NONE:
                waiters = [Waiter(result.last_offset, result)]
                result.error = ErrorCode.REQUEST_TIMED_OUT
                self._waits.append(DelayedAppends(timeout_ms, tp, waiters, partitions, metrics, _set_error, acks))

    def try_complete(self) -> bool:
        self._waits = [wait for wait in self._waits if not wait.release_replicated()]
        return not self._waits and self.force_complete()

    def on_complete(self) -> None:
        for wait in self._waits:
            wait.on_complete()
        self._callback(self._results)


def _set_error(appends: list[Waiter], error: ErrorCode) -> None:
    appends[0].sender.error = error
