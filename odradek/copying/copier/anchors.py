"""Notices that a source without topic ids in Fetch (Kafka before 3.1) no longer has the log that was being read.

The last batch that was read of a partition is its *anchor*. If that is still there after a later read, the topic was
neither created again nor truncated in between. Kafka before 2.7 does not report a truncation either.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple, cast

from odradek.client.fetcher import Fetcher, FetchError, FetchSettings
from odradek.client.offsets import maybe_remote
from odradek.copying.copier.sides import TopicFailure
from odradek.log.records.batch import HEADER_SIZE, Buffer, RecordBatch
from odradek.log.records.headers import BatchHeader, walk_memory
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import PartitionData

_WAIT_MS = 100


class StoredBatch(NamedTuple):
    """A batch as its broker has it. `first_bytes` has its whole header, and so its checksum."""

    header: BatchHeader
    first_bytes: bytes

    @classmethod
    def of(cls, records: memoryview, header: BatchHeader) -> StoredBatch:
        return cls(header, bytes(records[header.position : header.position + min(header.size, HEADER_SIZE)]))


def batches_at(
    client: ClusterClient, offsets: Mapping[TopicPartition, int], partition_bytes: int
) -> tuple[dict[TopicPartition, StoredBatch], dict[TopicPartition, FetchError]]:
    """Return the batch that holds each offset, or else the next one, and the errors of the other partitions."""
    found: dict[TopicPartition, StoredBatch] = {}

    def decode(
        partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int | None, bool | None]:
        records = memoryview(cast(Buffer, data.records or b""))
        if (header := next(walk_memory(records), None)) is None:
            return first, None
        found[partition] = StoredBatch.of(records, header)
        return None, True

    errors: list[FetchError] = []
    settings = FetchSettings(wait_ms=_WAIT_MS, partition_bytes=partition_bytes)
    fetcher = Fetcher(client, client.clock, settings, decode, on_error=errors.append)
    for _ in fetcher.read_all(offsets, {}):
        if (
            fetcher.is_caught_up
            and not fetcher.out_of_range
            and not maybe_remote(client, client.clock, fetcher.positions)
        ):
            break
    fetcher.close()
    return found, {each.partition: each for each in errors}


class Anchors:
    """The anchors of some topics. `starts` returns the log start offsets of partitions."""

    def __init__(
        self, client: ClusterClient, starts: Callable[[Collection[TopicPartition]], Mapping[TopicPartition, int]]
    ) -> None:
        self._client = client
        self._starts = starts
        self.compacted: set[str] = set()
        """Set by the caller: the topics whose anchors a cleaner may change."""
        self._held: dict[TopicPartition, StoredBatch] = {}
        self._latest: dict[str, TopicPartition] = {}
        self._unconfirmed: dict[TopicPartition, StoredBatch] = {}

    def note(self, partition: TopicPartition, records: Buffer, position: int) -> None:
        """Note a response that has been read up to `position`. It counts once `confirm` has passed it."""
        view = memoryview(records)
        if read := [each for each in walk_memory(view) if each.offset < position]:
            self._unconfirmed[partition] = StoredBatch.of(view, read[-1])

    def confirm(self, topics: Collection[str] = ()) -> list[TopicFailure]:
        """Return the failures of the topics that have lost an anchor, among these and those that were just read.

        Such a topic's anchors are forgotten.
        """
        noted, self._unconfirmed = self._unconfirmed, {}
        names = {*topics, *(each.topic for each in noted)} & self._latest.keys()
        checked = {*noted, *(self._latest[name] for name in names)}
        anchors = {each: self._held[each] for each in checked & self._held.keys()}
        failures = self._failures(anchors) if anchors else {}
        self._held |= noted
        self._latest |= {each.topic: each for each in noted}
        if failures:
            self._held = {each: batch for each, batch in self._held.items() if each.topic not in failures}
        return [TopicFailure(*each) for each in failures.items()]

    def _failures(self, anchors: Mapping[TopicPartition, StoredBatch]) -> dict[str, str]:
        """An anchor that retention or compaction has removed proves nothing."""
        offsets = {partition: each.header.last_offset for partition, each in anchors.items()}
        found, errors = batches_at(self._client, offsets, max(each.header.size for each in anchors.values()))
        outside = [partition for partition, error in errors.items() if _is_out_of_range(error)]
        lost = [partition for partition, start in self._starts(outside).items() if start <= offsets[partition]]
        lost += [
            partition
            for partition, batch in found.items()
            if batch.first_bytes != anchors[partition].first_bytes
            and not (partition.topic in self.compacted and _may_be_cleaned(anchors[partition], batch))
        ]
        return {each.topic: str(error) for each, error in errors.items() if not _is_out_of_range(error)} | {
            each.topic: f"it was deleted and created again, or truncated, at the source: {each} no longer has the "
            f"batch that was read at offset {anchors[each].header.offset}"
            for each in lost
        }


def _is_out_of_range(error: FetchError) -> bool:
    return isinstance(error.cause, ApiError) and error.cause.code is ErrorCode.OFFSET_OUT_OF_RANGE


def _may_be_cleaned(anchor: StoredBatch, found: StoredBatch) -> bool:
    """Whether a cleaner may have removed the anchor, or some of its records."""
    if found.header.offset > anchor.header.last_offset or min(anchor.header.magic, found.header.magic) < 2:
        return True
    before, now = RecordBatch(anchor.first_bytes), RecordBatch(found.first_bytes)
    is_changed = now.record_count < before.record_count or now.delete_horizon_ms != before.delete_horizon_ms
    return is_changed and anchor.header[:2] == found.header[:2] and before.producer_id == now.producer_id
