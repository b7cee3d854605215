"""A DeleteRecords that waits until every replica has stored its log start, or ZooKeeper has it for an absent one."""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.replication.leader.missed_starts import MissedStarts
from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import DeleteRecordsResult
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.purgatory import DelayedOperation

DeleteRecordsCallback = Callable[[dict[TopicPartition, DeleteRecordsResult]], None]


class DelayedDeleteRecords(DelayedOperation):
    """Complete when every partition has failed, or no later leader can serve the deleted records."""

    def __init__(
        self,
        timeout_ms: int,
        results: dict[TopicPartition, DeleteRecordsResult],
        partitions: Partitions,
        missed_starts: MissedStarts | None,
        metrics: ReplicaMetrics,
        callback: DeleteRecordsCallback,
    ) -> None:
        super().__init__(timeout_ms)
        self._results = results
        self._partitions = partitions
        self._metrics = metrics
        self._callback = callback
        self._missed_starts = missed_starts
        self._shared: set[TopicPartition] = set()
        self._pending = [tp for tp, result in results.items() if result.error is ErrorCode.NONE]

    def try_complete(self) -> bool:
        still_pending = []
        for tp in self._pending:
            asked = self._results[tp].requested_offset
            try:
                partition = self._partitions.get_or_raise(tp)
                low_watermark = partition.low_watermark()
            except ApiError as error:
                self._results[tp] = DeleteRecordsResult(error.code, asked)
                continue
            if low_watermark >= asked and self._is_shared(partition, asked):
                self._results[tp] = DeleteRecordsResult(ErrorCode.NONE, asked, low_watermark)
            else:
                still_pending.append(tp)
        self._pending = still_pending
        return self.force_complete() if not still_pending else False

    def _is_shared(self, partition: Partition, offset: int) -> bool:
        """Whether ZooKeeper has the start for any absent replica.

        The first call has it written. Call this once the live replicas have the start.
        """
        tp, starts = partition.topic_partition, self._missed_starts
        if starts is not None and tp not in self._shared:
            self._shared.add(tp)
            starts.share(partition, offset)
        return starts is None or not starts.is_due(tp)

    def on_complete(self) -> None:
        for tp in self._pending:
            # The low watermark is that from when the request came.
            self._results[tp] = self._results[tp]._replace(error=ErrorCode.REQUEST_TIMED_OUT)
        self._callback(self._results)

    def on_expiration(self) -> None:
        self._metrics.delete_records_expired.mark(len(self._pending))
