"""`replication-offset-checkpoint`: the high watermark from which a replica starts after a restart."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from odradek.log.errors import StorageError
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition

if TYPE_CHECKING:
    from odradek.broker.replication.partition import Partition


class HighWatermarkCheckpoints:
    """One file a log directory, read once and written every few seconds.

    The file as found at start-up is kept until this broker writes its own: a partition that is created later than
    another one still finds its entry, and entries of partitions that this broker has not been told about yet stay.
    A directory whose file cannot be read or written fails; a damaged file counts as empty.
    """

    def __init__(self, log_manager: LogManager) -> None:
        self._log_manager = log_manager
        self._found: dict[str, Mapping[TopicPartition, int]] = {}

    def initial(self, log: PartitionLog, tp: TopicPartition) -> int:
        """The checkpointed high watermark of a log, 0 if it has none; the log clamps it to its own bounds."""
        return self._found_in(log.parent_dir).get(tp, 0)

    def found(self) -> set[TopicPartition]:
        """The partitions that had an entry at the start."""
        return {tp for path in self._log_manager.live_log_dirs for tp in self._found_in(path)}

    def _found_in(self, directory: str) -> Mapping[TopicPartition, int]:
        found = self._found.get(directory)
        if found is None:
            checkpoint = self._log_manager.high_watermark_checkpoints.get(directory)
            try:
                found = {} if checkpoint is None else checkpoint.read_intact()
            except StorageError as error:
                self._log_manager.report_failure(directory, str(error))
                found = {}
            found = self._found.setdefault(directory, found)
        return found

    def write(self, partitions: Iterable[Partition], directory: str | None = None) -> None:
        """Write the high watermarks of all online partitions, each to its log's directory; or of one directory."""
        logs = [(each.topic_partition, log) for each in partitions for log in (each.log, each.future_log)]
        for path in self._log_manager.high_watermark_checkpoints if directory is None else (directory,):
            offsets = {tp: log.high_watermark for tp, log in logs if log is not None and log.parent_dir == path}
            # A log whose LeaderAndIsr has not come yet must not lose its entry to a crash in between.
            for tp, offset in self._found_in(path).items():
                if tp not in offsets and self._has_log(tp, path):
                    offsets[tp] = offset
            try:
                if (checkpoint := self._log_manager.high_watermark_checkpoints.get(path)) is not None:
                    checkpoint.write(offsets)
            except StorageError as error:
                self._log_manager.report_failure(path, str(error))

    def _has_log(self, tp: TopicPartition, directory: str) -> bool:
        is_waiting = tp in self._log_manager.env.disks[directory].waiting  # first: it ends after the log is added
        logs = (self._log_manager.get_log(tp), self._log_manager.get_log(tp, is_future=True))
        return is_waiting or any(log is not None and log.parent_dir == directory for log in logs)
