"""Which logs a starting broker can vouch for: those that are as the clean stop of its last registration left them."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.replication.log_dirs.high_watermarks import HighWatermarkCheckpoints
from odradek.broker.replication.partitions import Partitions
from odradek.log.management._clean_stop import StoppedLog, read_clean_stop, write_clean_stop
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import Doubt

logger = logging.getLogger("broker.replication.replica_manager")


class Doubts:
    """Holds the doubts of a start until the partitions have slots, and stores those that remain at a clean stop."""

    def __init__(self, logs: LogManager, partitions: Partitions) -> None:
        self._logs = logs
        self._partitions = partitions
        self._pending: dict[TopicPartition, Doubt] = {}

    def load(
        self, high_watermarks: HighWatermarkCheckpoints, last_broker_epoch: int | None, snapshot: MetadataSnapshot
    ) -> None:
        """Before the first LeaderAndIsr. `snapshot` has the partitions that existed when this broker registered."""
        logs = self._logs
        stopped = {path: read_clean_stop(path, last_broker_epoch) for path in logs.live_log_dirs}
        for topic, partitions in snapshot.topics.items():
            for number, metadata in partitions.items():
                if logs.broker_id in metadata.replicas:
                    self._pending[TopicPartition(topic, number)] = Doubt.LOST
        for log in logs.all_logs():
            if not log.is_future:
                tp = log.topic_partition
                self._pending[tp] = _doubt_of(
                    log, stopped.get(log.parent_dir, {}).get(tp), high_watermarks.initial(log, tp)
                )
        counts = Counter(self._pending.values())
        if counts[Doubt.LOST] or counts[Doubt.UNSURE]:
            logger.info(
                "%d logs are missing or shorter than they were, and %d may have lost records; if they have other "
                "replicas, they lead only after they have caught up or have been compared with those",
                counts[Doubt.LOST], counts[Doubt.UNSURE],
            )  # fmt: skip

    def take(self, tp: TopicPartition) -> Doubt:
        """Under the state change lock, when the partition gets its slot or is deleted."""
        return self._pending.pop(tp, Doubt.NONE)

    def store(self, broker_epoch: int, directory: str, closed: Iterable[PartitionLog]) -> None:
        """At the clean stop of a log directory. Raises `OSError`."""
        doubts = {log: self._doubt_now(log.topic_partition) for log in closed if not log.is_future}
        write_clean_stop(directory, broker_epoch, doubts)

    def _doubt_now(self, tp: TopicPartition) -> Doubt:
        partition = self._partitions.get(tp)
        return self._pending.get(tp, Doubt.UNSURE) if partition is None else partition._completeness.doubt


def _doubt_of(log: PartitionLog, stopped: StoppedLog | None, high_watermark: int) -> Doubt:
    if log.is_shortened or log.log_end_offset < max(high_watermark, 0 if stopped is None else stopped.end_offset):
        return Doubt.LOST
    return Doubt(stopped.doubt) if stopped is not None and stopped.describes(log) else Doubt.UNSURE
