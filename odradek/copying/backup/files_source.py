"""A run of a backup as the copier's source."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Generator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Executor, Future
from itertools import zip_longest

from odradek.copying.backup.catalog import check_object
from odradek.copying.backup.runs import RecordFile, SavedTopic
from odradek.copying.copier.rewriting import committed
from odradek.copying.copier.sides import Committed, SourceTopic, TopicFailure
from odradek.log.records.batch import Buffer
from odradek.log.remote.store.interface import Archived, Damaged, NotFound, Store
from odradek.log.topic_partition import TopicPartition

_AHEAD_BYTES, _AHEAD_FILES = 32 << 20, 256
_AT_ONCE_BYTES = 4 << 20


class FilesSource:
    """See `Source`."""

    def __init__(self, store: Store, downloads: Executor, topics: Mapping[str, SavedTopic]) -> None:
        self._store = store
        self._executor = downloads
        self._topics = topics

    def describe(self, names: Collection[str]) -> list[SourceTopic | TopicFailure]:
        return list(map(self._topic, names))

    def _topic(self, name: str) -> SourceTopic:
        saved = self._topics[name]
        starts, ends = [each.start for each in saved.partitions], [each.end for each in saved.partitions]
        is_compacted = saved.settings.is_compacted
        retaken_ms = max(each.began_ms for each in saved.partitions) if is_compacted else 0
        return SourceTopic(name, saved.topic_id, starts, ends, is_compacted, retaken_ms=retaken_ms)

    def read(
        self, ranges: Mapping[TopicPartition, range], dropped: Collection[str], *, is_probe: bool = False
    ) -> Generator[Sequence[Committed | TopicFailure], None, None]:
        """The partitions take turns, so that all brokers of a target have work."""
        files = {partition: self._files_of(partition, wanted) for partition, wanted in ranges.items()}
        turns = zip_longest(*([(partition, file) for file in own] for partition, own in files.items()))
        wanted = (each for turn in turns for each in turn if each and each[0].topic not in dropped)
        results: dict[TopicPartition, Committed | TopicFailure] = {}
        size = 0
        for partition, file, data in downloaded(self._store, self._executor, wanted):
            if partition in results or size >= _AT_ONCE_BYTES:
                yield list(results.values())
                results, size = {}, 0
            if isinstance(data, str):
                results[partition] = TopicFailure(partition.topic, data)
            else:
                results[partition] = _within(partition, file, data, ranges[partition])
                size += file.size
        yield list(results.values())
        yield [Committed(partition, each.stop, bytearray()) for partition, each in ranges.items()]

    def _files_of(self, partition: TopicPartition, wanted: range) -> list[RecordFile]:
        files = self._topics[partition.topic].partitions[partition.partition].files
        return [each for each in files if each.last.end > wanted.start and each.base_offset < wanted.stop]


def downloaded(
    store: Store, downloads: Executor, files: Iterable[tuple[TopicPartition, RecordFile]]
) -> Iterator[tuple[TopicPartition, RecordFile, Buffer | str]]:
    """The files in order, each with its verified content or with what is wrong with it. Raises `StoreError`."""

    def download(partition: TopicPartition, file: RecordFile) -> Buffer | str:
        try:
            data = store.get_range(key := file.key(partition), 0, file.size + 1)
            check_object(store, key, data, file.checksum)
        except (NotFound, Damaged, Archived) as error:
            return str(error)
        return data

    ahead: deque[tuple[TopicPartition, RecordFile, Future[Buffer | str]]] = deque()
    size = 0
    for partition, file in files:
        while ahead and (size + file.size > _AHEAD_BYTES or len(ahead) == _AHEAD_FILES):
            size -= ahead[0][1].size
            yield ahead[0][0], ahead[0][1], ahead.popleft()[2].result()
        ahead.append((partition, file, downloads.submit(download, partition, file)))
        size += file.size
    while ahead:
        yield ahead[0][0], ahead[0][1], ahead.popleft()[2].result()


def _within(partition: TopicPartition, file: RecordFile, data: Buffer, wanted: range) -> Committed:
    """A file that lies within the range is in the form of a copy already."""
    if wanted.start <= file.base_offset and file.last.end <= wanted.stop:
        return Committed(partition, file.last.end, bytearray(data), file.base_offset, file.last, is_cleaned=True)
    return committed(partition, data, (), wanted)[0]._replace(is_cleaned=True)
