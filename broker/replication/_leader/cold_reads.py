"""Reads that may wait for a disk. A reader thread of the log directory makes them, without the partition's lock."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.broker.replication._availability import Busy
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.log._directory import Directory
from odradek.log.partition.fetch_data import FetchDataInfo
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

Results = list[tuple[TopicPartition, LogReadResult]]


class ColdRead(Exception):
    """The read has to be made by a reader of `directory`."""

    results: Results
    """Of a fetch: what it has read so far."""
    rest: Sequence[FetchEntry]
    read_rest: Callable[[], Results]

    def __init__(self, directory: Directory) -> None:
        self.directory = directory

    def finish(self, respond: Callable[[Results], None], then: Callable[[Results], None] | None = None) -> None:
        """Go on with the fetch, from directory to directory. The last reader gives all results to `then` or `respond`.

        If anything raises, `respond` gets an error for each partition; a second response to a request is dropped.
        """

        def read() -> None:
            results = self.results
            try:
                try:
                    results = results + self.read_rest()
                except ColdRead as following:
                    following.results[:0] = results
                    following.finish(respond, then)
                else:
                    (then or respond)(results)
            except Exception:
                for _, result in results:
                    result.release()
                respond([(tp, LogReadResult(ErrorCode.UNKNOWN_SERVER_ERROR)) for tp, _ in (*self.results, *self.rest)])
                raise

        self.directory.read(read)


def reader_for(log: PartitionLog | None, *, is_follower: bool = False) -> Directory | None:
    """The directory whose reader has to read this log; None if the calling thread may. Raises `Busy`."""
    if log is None or (directory := log.env.disks.of(log.local.directory)).is_reader():
        return None
    if not directory.takes_read(of_follower=is_follower):
        raise Busy
    return directory


def read_cold(
    partition: Partition, log: PartitionLog, params: FetchParams, offset: int, max_bytes: int, min_one: bool
) -> FetchDataInfo:
    """`log.read`, and the records are in the page cache afterwards. Call under the partition's lock, which it releases.

    Raises `ColdRead` on another thread than a reader, and if the partition has changed meanwhile; or `Busy`.
    """
    if (directory := reader_for(log, is_follower=params.replica_id >= 0)) is not None:
        raise ColdRead(directory)
    before, info = (log, partition.truncations, partition.leader_epoch), None
    partition.lock.release()
    try:
        info = log.read(offset, max_bytes, params.isolation, min_one)
        return info
    finally:
        partition.lock.acquire()
        if before != (partition.log, partition.truncations, partition.leader_epoch):
            if info is not None:
                info.records.release()
            # Also in place of an error, which the change may have caused.
            raise ColdRead(log.env.disks[log.parent_dir])
