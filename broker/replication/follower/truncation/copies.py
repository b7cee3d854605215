"""Shows that a `FOREIGN` log is a copy of its leader's, as after an operator has put one backup on every replica.

Every batch of the log must be in the leader's log, byte for byte, whether it is committed there or not. A log that is
longer or differs is no copy, and neither is one whose batches the leader has since deleted or compacted. The comparison
only reads. It proceeds in slices, so that the fetcher's other partitions stay in sync meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Final

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.comparison import NOT_THERE, own_batches
from odradek.broker.replication.repair.peers import Batches
from odradek.log.errors import CorruptRecordError, LogError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError

ReadBatches = Callable[[Partition, int, range], Batches]
"""Returns the batches that a broker has at some offsets of a partition, also above its high watermark."""

ROUND_BYTES: Final = 16 << 20
_LOG_BYTES: Final = 256 << 10
"""The round trips for a log count as this many bytes, however small it is."""


class CopyComparisons:
    """The comparisons of one fetcher. Only its thread uses them, and holds no lock meanwhile."""

    def __init__(self, read: ReadBatches | None) -> None:
        self._read = read
        self._equal_below: dict[TopicPartition, tuple[PartitionLog, int, int]] = {}
        """Each unfinished comparison has its log, its leader epoch and the offset that it has reached."""
        self._bytes_left = ROUND_BYTES

    def begin_round(self) -> None:
        self._bytes_left = ROUND_BYTES

    def is_copy(self, partition: Partition, log: PartitionLog, epoch: int) -> bool | None:
        """Whether the log is a copy of its leader's.

        Returns None if the comparison needs another round. Raises `NO_ANSWER` if it has to be tried again.
        """
        try:
            found = self._compare(partition, log, epoch)
        except (LogError, CorruptRecordError):
            found = False
        except ApiError as error:
            if error.code not in NOT_THERE:
                raise
            found = False
        if found is not None:
            self._equal_below.pop(partition.topic_partition, None)
        return found

    def _compare(self, partition: Partition, log: PartitionLog, epoch: int) -> bool | None:
        tp, start, end = partition.topic_partition, log.local_log_start_offset, log.log_end_offset
        if (known := self._equal_below.get(tp)) is not None and known[:2] == (log, epoch):
            start = known[2]
        if self._read is None or partition.leader_id is None or (log.latest_epoch or 0) > epoch:
            return False
        if self._bytes_left <= 0:
            return None
        self._bytes_left -= _LOG_BYTES
        with closing(self._read(partition, partition.leader_id, range(start, end))) as batches:
            for theirs, own in zip(batches, own_batches(log, start), strict=False):
                if bytes(theirs.view) != bytes(own.view):
                    return False
                if theirs.last_offset + 1 >= end:
                    return True
                self._equal_below[tp] = log, epoch, theirs.last_offset + 1
                self._bytes_left -= len(own.view)
                if self._bytes_left <= 0:
                    return None
        return False
