"""What the store may serve while brokers run: they decide which records exist, and the store only supplies bytes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.layout import Place
from odradek.log.remote.store.opening import SETTING
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.remote.record_sets import Uploaded
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import EARLIEST, Partition, ReadOptions

_LAST_UPLOADED = -5
"""The timestamp for it in ListOffsets."""
_DELETED = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)


class BesideBrokers:
    """The `Uploads` of a query that has brokers. A range that begins after the uploads does not open the store."""

    def __init__(self, cluster: ClusterMetadata, options: ReadOptions) -> None:
        assert options.store is not None
        self._cluster = cluster
        self._open_store = options.store.open
        self._read_committed = options.read_committed
        self._reader: Reader | None = None

    @property
    def reader(self) -> Reader:
        if self._reader is None:
            self._reader = Reader(self._open_store())
        return self._reader

    def close(self) -> None:
        if self._reader is not None:
            self._reader.store.close()

    def manifests(self, ranges: Iterable[Range]) -> Iterator[tuple[Range, Manifest | None]]:
        ranges = list(ranges)
        ends = self._uploaded_ends([(each.topic, each.partition) for each in ranges])
        for each in ranges:
            found = self._load(each) if each.start < ends.get((each.topic, each.partition), 0) else None
            yield each, None if found is None else found[1]

    def uploaded(self, range_: Range, topic_id: bytes | None) -> Uploaded | None:
        partition = range_.topic, range_.partition
        reported_end = self._uploaded_ends([partition]).get(partition, 0)
        if range_.start >= reported_end or not (found := self._load(range_)):
            return None
        place, manifest = found
        if topic_id not in (None, place.topic_id):
            return None
        try:
            end = min(reported_end, agreed_end(manifest, lambda epoch: self._cluster.epoch_end(partition, epoch)))
            # DeleteRecords and retention move the leader's log start offset before the manifest's.
            start = max(manifest.log_start_offset, self._cluster.offsets({partition: EARLIEST})[partition])
        except ApiError as error:
            if error.code in _DELETED:
                return None
            raise
        if self._read_committed:  # a marker beyond `end` may contradict the leader's
            end = min(end, manifest.ending_by(end).stable_offset)
        return Uploaded(place, manifest, start, end)

    def _uploaded_ends(self, partitions: list[Partition]) -> dict[Partition, int]:
        """Return the offset after the last uploaded record, for the partitions that have uploads.

        A deleted topic makes the result empty, and the reader of the brokers reports it.
        """
        try:
            found = self._cluster.offsets_by_timestamp(dict.fromkeys(partitions, _LAST_UPLOADED))
        except ApiError as error:
            if error.code in _DELETED:
                return {}
            raise
        return {partition: last + 1 for partition, last in found.items() if last is not None}

    def _load(self, range_: Range) -> tuple[Place, Manifest] | None:
        """The manifest of a partition whose leader has reported uploads."""
        partition = range_.topic, range_.partition
        seen = self._cluster.client.metadata([range_.topic])
        topic = seen.topics.get(range_.topic)
        if seen.cluster_id is None or topic is None or topic.error:
            return None
        place = Place(seen.cluster_id, range_.topic, topic.topic_id, range_.partition)
        if (loaded := load(self.reader.store, place)) is not None:
            return place, loaded.manifest
        if self._uploaded_ends([partition]):  # otherwise the topic or its uploads were deleted meanwhile
            raise OptionError(
                f"{place} has uploaded records, but the store has no {place.manifest_key}; "
                f"set {SETTING} to the store of the brokers"
            )
        return None


def agreed_end(manifest: Manifest, epoch_end: Callable[[int], tuple[int, int]]) -> int:
    """The offset below which the manifest has the leader's records; after an unclean election it may have others.

    `epoch_end` gives the leader's last epoch at or below the given one, and where that ends.
    """
    end = manifest.end_offset
    known = None
    for entry in reversed(manifest.epochs):
        if known is None or known[0] > entry.epoch:
            known = epoch_end(entry.epoch)
        if known[0] == entry.epoch:
            return min(end, known[1])
        end = entry.start_offset
    return manifest.log_start_offset
