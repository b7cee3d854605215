"""Builds the record batches of dead letters (KIP-1191)."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.broker.replication.replica.remote_tier import AwaitedRead, RemoteRead, RemoteTier, remote_tier_of
from odradek.broker.share_partitions.dead_letters.letters import DeadLetters
from odradek.log.errors import CorruptRecordError, LogError, OffsetMovedError, OffsetOutOfRangeError, StorageError
from odradek.log.partition.local.fetch_data import FetchDataInfo
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import BatchBuilder, Header, Record, encode_record, iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.news import News

if TYPE_CHECKING:
    from odradek.log.partition.partition_log import PartitionLog

logger = logging.getLogger("broker.share_partitions.dead_letters.records")

GetLog = Callable[[TopicPartition], "PartitionLog | None"]
GetTier = Callable[[], RemoteTier | None]


class Originals:
    """Reads records of this broker. Keeps the last batch, as consecutive letters tend to share it. Not thread-safe."""

    def __init__(self, get_log: GetLog, warnings: News, get_tier: GetTier = lambda: None) -> None:
        self._get_log = get_log
        self._get_tier = get_tier
        self._warnings = warnings
        self._partition: TopicPartition | None = None
        self._topic_id: bytes | None = None
        self._offsets = range(0)
        self._records: dict[int, Record] = {}

    def get(self, partition: TopicPartition, offset: int, topic_id: bytes | None = None) -> Record | None:
        """The record at an offset, or None if it is deleted or damaged.

        Raises StorageError, or ApiError if the log has moved away or the record is still being downloaded.
        """
        if partition != self._partition or topic_id != self._topic_id or offset not in self._offsets:
            log = self._get_log(partition)
            if log is None:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"{partition} is no longer on this broker.")
            if topic_id is not None and log.topic_id not in (None, topic_id):
                self.warn(partition, offset, "its topic has been deleted", "deleted")
                return None
            self._partition, self._topic_id = partition, topic_id
            self._offsets, self._records = range(offset, offset + 1), {}
            try:
                self._read(log, offset)
            except (StorageError, ApiError):
                self._partition = None
                raise
            except LogError as error:
                self.warn(partition, offset, f"it cannot be read ({error})", type(error))
        return self._records.get(offset)

    def warn(self, partition: TopicPartition, offset: int, reason: str, kind: object) -> None:
        """Log that a record is not copied, unless that was logged recently for the partition and kind of reason."""
        if self._warnings.is_new((partition, kind)):
            logger.warning(
                "the dead letter for offset %d of %s has no copy of the record: %s", offset, partition, reason
            )

    def _read(self, log: PartitionLog, offset: int) -> None:
        try:
            found = log.read(offset, 1, min_one_message=True)
        except OffsetMovedError:
            found = self._read_remote(log, offset)
        try:
            data = found.records.read()
        finally:
            found.records.release()
        batch = next(iter(iter_entries(data)), None)
        if batch is not None:
            self._offsets = range(offset, batch.last_offset + 1)
            if not batch.is_control:
                self._records = {record.offset: record for record in iter_records(batch)}

    def _read_remote(self, log: PartitionLog, offset: int) -> FetchDataInfo:
        wanted = RemoteRead(offset, log.high_watermark, 1, committed=False, is_first=True)
        found = remote_tier_of(self._get_tier()).read(log, wanted)
        if isinstance(found, int):
            raise OffsetOutOfRangeError(f"the remote store has no record at offset {offset}")
        if not isinstance(found, AwaitedRead):
            return found
        if found.error is ErrorCode.CORRUPT_MESSAGE:
            raise CorruptRecordError("its object in the remote store is damaged")
        found.request()
        raise ApiError(ErrorCode.REPLICA_NOT_AVAILABLE, "it is being downloaded from the remote store")


class DeadLetterBatch:
    """One uncompressed batch within a size limit. Only a single record without a copy can exceed the limit."""

    def __init__(self, max_bytes: int, timestamp: int, originals: Originals) -> None:
        self._builder = BatchBuilder()
        self._max_bytes = max_bytes
        self._timestamp = timestamp
        self._originals = originals

    def add(self, letters: DeadLetters, offset: int, *, copies: bool) -> bool:
        """Add the dead letter of one offset; False if the batch is full. Raises as `Originals.get`."""
        headers = _headers(letters, offset)
        original = self._originals.get(letters.partition, offset, letters.topic_id) if copies else None
        key, value = (None, None) if original is None else (original.key, original.value)
        size = len(encode_record(self._builder.count, 0, key, value, headers))
        if self._builder.uncompressed_size + size > self._max_bytes:
            if self._builder.count:
                return False
            if original is not None:
                reason = f"it exceeds the dead-letter topic's max.message.bytes or segment.bytes of {self._max_bytes}"
                self._originals.warn(letters.partition, offset, reason, "too large")
                key = value = None
        self._builder.append(self._timestamp, key, value, headers)
        return True

    def build(self) -> bytearray:
        return self._builder.build()


def _headers(letters: DeadLetters, offset: int) -> list[Header]:
    values = {
        "topic": letters.partition.topic,
        "partition": letters.partition.partition,
        "offset": offset,
        "group": letters.group_id,
        "delivery.count": letters.delivery_count,
        "message": letters.cause.value,
    }
    return [(f"__dlq.errors.{name}", str(value).encode()) for name, value in values.items()]
