"""A backup as the copier's target."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field, replace
from itertools import count

from odradek.copying.backup.files_source import FilesSource
from odradek.copying.backup.runs import RecordFile, SavedPartition, SavedTopic
from odradek.copying.copier.reading_back import keys_in
from odradek.copying.copier.rewriting import mark_of
from odradek.copying.copier.sides import BatchMark, Piece, Source, SourceTopic, Staleness, Tail, TopicFailure
from odradek.log.errors import LogError
from odradek.log.records.batch import HEADER_SIZE, MAX_INT32, RecordBatch
from odradek.log.records.checksum import crc32c
from odradek.log.records.old_formats import iter_entries
from odradek.log.remote.store.interface import Store
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock

_FILE_BYTES = 8 << 20
_COLLECTED_BYTES = 24 << 20
"""In all partitions together. Beyond it, the largest becomes a file early."""
_UPLOADING_BYTES = 24 << 20
_PROGRESS_MS = 10_000


@dataclass(slots=True)
class _NextFile:
    first: RecordBatch
    last: BatchMark
    parts: list[memoryview] = field(default_factory=list)
    size: int = 0


class FilesTarget:
    """See `Target`. It adds files to `topics`, and calls `save_progress` now and then while all of them are durable.

    `number` is the run's. A store that fails concerns all topics, so no method returns a failure.
    """

    keeps_earlier_copies = True

    def __init__(
        self,
        store: Store,
        uploads: Executor,
        clock: Clock,
        number: int,
        topics: dict[str, SavedTopic],
        save_progress: Callable[[], None],
    ) -> None:
        self._store = store
        self._executor = uploads
        self._clock = clock
        self._topics = topics
        self._save_progress = save_progress
        self._new_folders = (f"{number:06d}-{each}" for each in count(1))
        self._folders: dict[str, str] = {}
        """One for each topic, because a file system may take two names for the same. A discard begins another."""
        self._next: dict[TopicPartition, _NextFile] = {}
        self._ends: dict[str, Sequence[int]] = {}
        """The source's, as last prepared. A file that reaches one is written at once, while the others are read."""
        self._uploads: deque[tuple[Future[None], int]] = deque()
        self._unsynced: list[str] = []
        """The files since the last flush, if the store is a folder. It syncs their names together."""
        self._collected = self._uploading = 0
        self._compacted: set[str] = set()
        self._saved_ms = clock.monotonic_ms()
        self.added_bytes = 0

    def prepare(self, topics: Sequence[SourceTopic]) -> dict[str, Sequence[Tail] | TopicFailure]:
        self._compacted |= {topic.name for topic in topics if topic.is_compacted}
        for topic in topics:
            self._ends[topic.name] = topic.ends
            saved = self._topics.get(topic.name)
            if saved is None or saved.topic_id != topic.topic_id or len(saved.partitions) > len(topic.ends):
                saved = self._topics[topic.name] = SavedTopic(topic.topic_id)
            saved.partitions += [self._fresh() for _ in topic.ends[len(saved.partitions) :]]
        return {topic.name: list(map(_tail_of, self._topics[topic.name].partitions)) for topic in topics}

    def discard(self, topic: SourceTopic, partitions: Mapping[int, Staleness]) -> None:
        for number, staleness in partitions.items():
            self.forget(TopicPartition(topic.name, number))
            if staleness.is_rewritten:
                self._topics[topic.name].partitions[number].rewritten_ms = self._clock.wall_ms()

    def forget(self, partition: TopicPartition) -> None:
        """Let a partition begin afresh. Call it only while nothing of it is under way."""
        self._folders.pop(partition.topic, None)
        fresh = replace(self._fresh(), rewritten_ms=self._saved(partition).rewritten_ms)
        self._topics[partition.topic].partitions[partition.partition] = fresh

    def as_source(self) -> Source:
        return FilesSource(self._store, self._executor, self._topics)

    def move_starts(self, starts: Mapping[TopicPartition, int]) -> list[TopicFailure]:
        for partition, start in starts.items():
            saved = self._saved(partition)
            saved.start, saved.end = start, max(start, saved.end)
            saved.files = [each for each in saved.files if each.last.end > start]
        return []

    def write(self, pieces: Sequence[Piece]) -> list[TopicFailure]:
        for piece in pieces:
            saved = self._saved(piece.partition)
            if saved.tombstone_ms is None and piece.partition.topic in self._compacted and _has_tombstone(piece):
                saved.tombstone_ms = self._clock.wall_ms()
            if piece.last is not None and piece.end - piece.first <= MAX_INT32:
                self._collect(piece.partition, memoryview(piece.data), piece.last)
            else:
                self._collect_batches(piece)
            topic, number = piece.partition
            if piece.end == self._ends[topic][number] and piece.partition in self._next:
                self._upload(piece.partition)
        while self._collected > _COLLECTED_BYTES:
            self._upload(max(self._next, key=lambda each: self._next[each].size))
        if self._clock.monotonic_ms() - self._saved_ms >= _PROGRESS_MS:
            self.flush()
        return []

    def flush(self) -> list[TopicFailure]:
        for partition in list(self._next):
            self._upload(partition)
        self._wait(0)
        if self._unsynced:
            self._store.sync_names(self._unsynced, self._executor)
            self._unsynced = []
        self._save_progress()
        self._saved_ms = self._clock.monotonic_ms()
        return []

    def _fresh(self) -> SavedPartition:
        return SavedPartition(now_ms := self._clock.wall_ms(), now_ms)

    def _saved(self, partition: TopicPartition) -> SavedPartition:
        return self._topics[partition.topic].partitions[partition.partition]

    def _collect_batches(self, piece: Piece) -> None:
        """For a piece whose offsets may be too far apart for one file. Each batch takes the gap before it along."""
        at = 0
        for batch in iter_entries(piece.data):
            if isinstance(batch, RecordBatch) and batch.record_count:
                end = batch.position + batch.size_in_bytes
                self._collect(piece.partition, memoryview(piece.data)[at:end], mark_of(batch))
                at = end

    def _collect(self, partition: TopicPartition, data: memoryview, last: BatchMark) -> None:
        file = self._next.get(partition)
        if file is None or file.size + len(data) > _FILE_BYTES or last.end - 1 - file.first.base_offset > MAX_INT32:
            if file is not None:
                self._upload(partition)
            data = data if RecordBatch(data).record_count else data[HEADER_SIZE:]
            file = self._next[partition] = _NextFile(RecordBatch(data), last)
        file.parts.append(data)
        file.size, file.last = file.size + len(data), last
        self._collected += len(data)

    def _upload(self, partition: TopicPartition) -> None:
        collected = self._next.pop(partition)
        self._collected -= collected.size
        self._wait(_UPLOADING_BYTES - collected.size)
        data = collected.parts[0] if len(collected.parts) == 1 else b"".join(collected.parts)
        if partition.topic not in self._folders:
            self._folders[partition.topic] = next(self._new_folders)
        first, folder = collected.first, self._folders[partition.topic]
        file = RecordFile(folder, first.base_offset, len(data), crc32c(data), first.max_timestamp, collected.last)
        self._unsynced.append(key := file.key(partition))
        self._uploads.append((self._executor.submit(self._store.add, key, data), file.size))
        self._uploading += file.size
        self.added_bytes += file.size
        saved = self._saved(partition)
        saved.files.append(file)
        saved.end = max(saved.end, file.last.end)

    def _wait(self, most_bytes: int) -> None:
        while self._uploads and self._uploading > most_bytes:
            upload, size = self._uploads.popleft()
            upload.result()
            self._uploading -= size


def _has_tombstone(piece: Piece) -> bool:
    try:
        return not all(has_value for _, _, has_value in keys_in(piece.data))
    except LogError:  # what cannot be expanded may have one
        return True


def _tail_of(saved: SavedPartition) -> Tail:
    last = saved.files[-1].last if saved.files else None
    return Tail(saved.start, last.end if last else saved.start, last, saved.complete_ms, saved.end)
