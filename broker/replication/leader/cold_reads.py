"""Reads that may wait for a disk. A reader thread of the log directory makes them, without the partition's lock."""

from __future__ import annotations

from odradek.broker.replication.availability import Busy
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import FetchParams, LogReadResult
from odradek.log.directory.admission import GO, REFUSE, Use
from odradek.log.directory.log_dir import LogDir
from odradek.log.partition.local.fetch_data import FetchDataInfo
from odradek.log.partition.partition_log import PartitionLog


class ColdRead(LogReadResult):
    """The result of a read that must wait. It has no records: a reader of `directory` has to repeat the read."""

    __slots__ = ("directory",)

    def __init__(self, directory: LogDir) -> None:
        super().__init__()
        self.directory = directory


def reader_for(log: PartitionLog | None, *, is_follower: bool = False) -> LogDir | None:
    """The directory whose reader has to read this log; None if the calling thread may. Raises `Busy`."""
    if log is None or (directory := log.env.disks.of(log.local.directory)).is_reader():
        return None
    admission = directory.admit(Use.COLD_READ)
    # A follower's fetch also serves other directories, so it does not risk a disk on which a read hangs.
    if admission is REFUSE or (admission is not GO and is_follower and log.env.disks.has_several):
        raise Busy
    return directory


class UnlockedRead:
    """A read that counts only if its partition does not change. Create it under the partition's lock."""

    def __init__(self, partition: Partition, log: PartitionLog, result: LogReadResult) -> None:
        self._partition, self._log, self._result = partition, log, result
        self._before = self._state()

    def run(self, params: FetchParams, offset: int, max_bytes: int, min_one: bool) -> FetchDataInfo | ColdRead:
        """Read the log, and renew the result's watermarks. Call it without the lock. Raises `Busy` or a log error.

        It returns a `ColdRead` on another thread than a reader, and if the partition has changed meanwhile.
        """
        log, result = self._log, self._result
        if (directory := reader_for(log, is_follower=params.replica_id >= 0)) is not None:
            return ColdRead(directory)
        try:
            info = log.read(offset, max_bytes, params.isolation, min_one)
        except Exception:
            with self._partition.lock:
                if self._state() == self._before:  # otherwise the change may have caused the error
                    raise
        else:
            with self._partition.lock:
                if self._state() == self._before:
                    result.high_watermark, result.last_stable_offset = log.high_watermark, log.last_stable_offset
                    return info
            info.records.release()
        return ColdRead(log.env.disks[log.parent_dir])

    def _state(self) -> tuple[PartitionLog | None, int, int]:
        return self._partition.log, self._partition.truncations, self._partition.leader_epoch
