"""Serves the records below a local log start offset from memory, and names the download that a read lacks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from odradek.broker.replication.replica.remote_tier import AwaitedRead, RemoteRead
from odradek.broker.tiering.damaged_objects import noting_damage
from odradek.broker.tiering.reads.chunk_cache import CachedChunk
from odradek.broker.tiering.reads.reader_pool import Download, ReaderPool
from odradek.broker.tiering.reads.view import View, Views, unless_expired
from odradek.log.files.file_range import MemoryRange, Piece
from odradek.log.partition.local.fetch_data import EMPTY_RANGE, FetchDataInfo
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.manifest import Segment
from odradek.log.remote.reader import Reader
from odradek.log.remote.segment_index import Chunk, SegmentIndex
from odradek.log.remote.store.layout import Place
from odradek.log.segments.txn_index import AbortedTxn
from odradek.network.protocol.errors import ErrorCode

RESPONSE_BYTES: Final = 8 << 20
"""The most that a response has of one partition."""
AHEAD_BYTES: Final = 10 << 20
"""How far ahead of a sequential reader downloads are started."""
MAX_CHUNKS: Final = 16
"""Limits both, for segments that are smaller than a chunk."""
COPIED_BYTES: Final = 128 << 10
"""Of a response that must not refer to the cache: about what a socket takes at once."""


class _Step(NamedTuple):
    """A chunk of a segment, or with None the segment's index, which is not in memory."""

    segment: Segment
    chunk: Chunk | None
    is_slice: bool = False

    @property
    def key(self) -> tuple[str, int, int]:
        """The step's key in the cache. The size tells a chunk from its last slice."""
        name, chunk = self.segment.name, self.chunk
        return (name, -1, 0) if chunk is None else (name, chunk.last_offset, chunk.size)


class _MissingIndexError(Exception):
    def __init__(self, segment: Segment) -> None:
        self.segment = segment


class _CachedIndexes(Reader):
    """A reader whose `aborted` does not block: it raises `_MissingIndexError`."""

    def __init__(self, reader: Reader) -> None:
        super().__init__(reader.store)
        self._reader = reader

    def index(self, place: Place, segment: Segment) -> SegmentIndex:
        index = self._reader.cached_index(place, segment)
        if index is None:
            raise _MissingIndexError(segment)
        return index


class _Found(NamedTuple):
    """Consecutive chunks in memory, with the part of each that belongs to the read."""

    view: View
    steps: list[_Step]
    pieces: list[Piece]
    first: CachedChunk
    first_batch_size: int
    end_offset: int
    aborted: list[AbortedTxn] | None


class _Missing(NamedTuple):
    """The next download of a read. With a view, the chunks from `offset` on can be read ahead."""

    download: Download
    view: View | None = None
    offset: int = 0


class RecordReads:
    """Serves remote records from the chunk cache. It is thread-safe, and no method blocks."""

    def __init__(self, views: Views, reader: Reader, pool: ReaderPool) -> None:
        self._views = views
        self._reader = reader
        self._indexes = _CachedIndexes(reader)
        self._pool = pool

    def read(self, log: PartitionLog, wanted: RemoteRead) -> FetchDataInfo | AwaitedRead | int:
        """Return remote records from memory, or the read to wait for, as `RemoteTier.read` describes."""
        info = FetchDataInfo(LogOffsetMetadata(wanted.offset), EMPTY_RANGE, False, [] if wanted.committed else None)
        if wanted.offset >= wanted.limit or not (wanted.max_bytes > 0 or wanted.is_first):
            return info
        found = self._find(log, wanted)
        if isinstance(found, int):
            return found
        if isinstance(found, _Missing):
            failure = self._pool.failure(found.download.key)
            awaited = AwaitedRead(ErrorCode.NONE if failure is None else failure.code)
            awaited.failure, awaited.max_bytes = failure, min(wanted.max_bytes, RESPONSE_BYTES)
            awaited.request = partial(self._request, log, wanted)
            return awaited
        size = min(wanted.max_bytes, RESPONSE_BYTES)
        if wanted.is_first or found.first_batch_size <= wanted.max_bytes:
            size = max(size, found.first_batch_size)
        elif not wanted.takes_part:
            return info
        records = MemoryRange(found.pieces).slice(size)
        if self._pool.is_overdrawn:
            if not (wanted.is_first or wanted.takes_part):
                return info
            records = MemoryRange([(memoryview(records.read_at(0, max(COPIED_BYTES, found.first_batch_size))), None)])
        is_brisk = wanted.max_bytes >= len(found.first.data) or self._pool.is_in_use(found.first)
        self._pool.use((step.key for step in found.steps), is_finished=records.size >= len(found.pieces[0][0]))
        block = found.first.block
        is_due = len(found.steps) > 1 or found.steps[0].key == block.keys[0]  # once for each block is enough
        if is_due and is_brisk and not found.steps[0].is_slice:  # a slice shows that the cache is short
            self._read_ahead(log, found.view, found.end_offset, wanted.max_bytes, is_sequential=block.is_ahead)
        info.records, info.aborted_transactions = records, found.aborted
        return info

    def _request(self, log: PartitionLog, wanted: RemoteRead) -> bool:
        if not log.log_start_offset <= wanted.offset < log.local_log_start_offset:
            return True
        try:
            found = self._find(log, wanted)
        except Exception:
            return True  # the read will report it
        if not isinstance(found, _Missing):
            return True
        self._pool.request(found.download)
        if found.view is not None:
            self._read_ahead(log, found.view, found.offset, wanted.max_bytes, is_sequential=False)
        return False

    def _find(self, log: PartitionLog, wanted: RemoteRead) -> _Found | _Missing | int:
        offset, local_start = wanted.offset, log.local_log_start_offset
        view = self._views.known(log)
        if view is None or not view.covers(offset, offset + 1):
            return self._refresh(log, offset, offset + 1)
        end = min(wanted.limit, view.end, local_start)  # until it is aligned, the manifest may differ from there on
        steps: list[_Step] = []
        pieces: list[Piece] = []
        first, first_size, room, reached = None, 0, min(wanted.max_bytes, RESPONSE_BYTES), offset
        for step in self._steps(view, offset, end, wanted.max_bytes):
            chunk = step.chunk
            cached = None if chunk is None else self._pool.cached(step.key)
            if first is None and (chunk is None or cached is None):
                download = self._download(log, view, [step], wanted.max_bytes)
                if chunk is None or step.is_slice or wanted.max_bytes < chunk.size:
                    return _Missing(download)
                return _Missing(download, view, chunk.last_offset + 1)
            # Only the first chunk is cut, so that the next fetch begins with a chunk and no header has to be walked.
            if chunk is None or cached is None or (first is not None and chunk.size > room):
                break
            start, stop = 0, chunk.size if chunk.last_offset < end else cached.batch_at(end)[0]
            if first is None:
                first, (start, first_size) = cached, cached.batch_at(offset)
            if start >= stop:
                break
            steps.append(step)
            pieces.append((cached.data[start:stop], cached))
            room, reached = room - (stop - start), min(chunk.last_offset + 1, end)
            if len(steps) == MAX_CHUNKS:
                break
        if first is None or not pieces:
            return max(offset, end)  # the offsets up to there have no records
        aborted = self._aborted(log, view, offset, reached) if wanted.committed else None
        if isinstance(aborted, _Missing):
            return aborted
        return _Found(view, steps, pieces, first, first_size, reached, aborted)

    def _steps(self, view: View, start: int, end: int, fetch_bytes: int) -> Iterator[_Step]:
        """The chunks, or their slices, that hold the offsets from `start` up to `end`."""
        segments = view.manifest.segments
        for position in range(view.manifest.position_of(start), len(segments)):
            segment = segments[position]
            if segment.base_offset >= end or start >= end:
                return
            if not segment.size:
                continue
            index = self._reader.cached_index(view.remote.place, segment)
            if index is None:
                yield _Step(segment, None)
                continue
            for number in range(index.position_of(start), len(index.chunks)):
                whole = index.chunks[number]
                for chunk in self._sliced(segment, whole, start, fetch_bytes):
                    yield _Step(segment, chunk, chunk is not whole)
                    if chunk.last_offset + 1 >= end:
                        return

    def _sliced(self, segment: Segment, chunk: Chunk, start: int, fetch_bytes: int) -> Iterator[Chunk]:
        """The chunk; or its slices from offset `start` on, if it is more than one fetch and was evicted unfinished."""
        key = _Step(segment, chunk).key
        slices = self._pool.slices(key) if fetch_bytes < chunk.size and not self._pool.has(key) else None
        if slices is None:
            yield chunk
            return
        for last, position, size, checksum in slices:
            if last >= start:
                part = Chunk(last, chunk.max_timestamp, chunk.part, chunk.position + position, size, checksum)
                yield from self._sliced(segment, part, start, fetch_bytes)

    def _aborted(self, log: PartitionLog, view: View, start: int, end: int) -> list[AbortedTxn] | _Missing:
        """Return the aborted transactions between two offsets, or the download that is needed to tell.

        A transaction's marker may be in a later remote segment, or in the local log, which then decides.
        """
        try:
            remote = self._indexes.aborted(view.remote.place, view.manifest, start, end)
        except _MissingIndexError as missing:
            return _Missing(self._download(log, view, [_Step(missing.segment, None)]))
        local = log.local
        while True:
            local_start = log.local_log_start_offset
            boundary = min(view.end, local_start)
            found = [txn for txn in remote if txn.last_offset < boundary]
            covered = view.manifest.position_of(boundary)
            if covered and view.manifest.segments[covered - 1].stable_offset >= end:
                return found
            if local_start > view.end:
                return self._refresh(log, start, local_start)
            later = log.access.reading(lambda: local.collect_aborted(start, end, local.segments.higher(-1)))
            if log.local_log_start_offset == local_start:  # or a deleted segment took its markers along
                return found + [txn for txn in later if txn.last_offset >= boundary]

    def _read_ahead(self, log: PartitionLog, view: View, offset: int, fetch_bytes: int, is_sequential: bool) -> None:
        """Start downloading the chunk at `offset` before a fetch asks for it.

        A reader that has reached a chunk that was read ahead is sequential, and gets several blocks.
        """
        size, count = (AHEAD_BYTES, MAX_CHUNKS) if is_sequential else (1, 1)
        block_bytes = self._pool.block_bytes if is_sequential else 0
        block: list[_Step] = []
        for step in self._steps(view, offset, min(view.end, log.local_log_start_offset), fetch_bytes):
            is_missing = not self._pool.has(step.key)
            if block and not (is_missing and _continues(block[0], step, block_bytes)):
                if not self._pool.read_ahead(self._download(log, view, block, fetch_bytes)):
                    return
                block = []
            if not block and (size <= 0 or count <= 0):
                return
            if is_missing:
                block.append(step)
            size, count = size - (step.segment.size if step.chunk is None else step.chunk.size), count - 1
        if block:
            self._pool.read_ahead(self._download(log, view, block, fetch_bytes))

    def _download(self, log: PartitionLog, view: View, steps: Sequence[_Step], fetch_bytes: int = 0) -> Download:
        """Build the download of an index, or of consecutive chunks of one part."""
        remote, segment = view.remote, steps[0].segment
        chunks = {step.key: step.chunk for step in steps if step.chunk is not None}

        def run() -> memoryview | None:
            if chunks:
                read = partial(self._reader.read, remote.place, segment, list(chunks.values()))
                return unless_expired(remote, segment, read)
            unless_expired(remote, segment, partial(self._reader.index, remote.place, segment))
            return None

        sizes = [(key, chunk.size) for key, chunk in chunks.items()]
        return Download(steps[0].key, log.topic_partition, partial(noting_damage, remote, run), sizes, fetch_bytes)

    def _refresh(self, log: PartitionLog, start: int, end: int) -> _Missing:
        def run() -> None:
            self._views.refreshed(log, start, end)

        return _Missing(Download((log.topic_partition, log.topic_id), log.topic_partition, run))


def _continues(first: _Step, step: _Step, max_bytes: int) -> bool:
    """Whether one request of at most `max_bytes` can read from the one chunk to the other."""
    if (
        first.chunk is None
        or step.chunk is None
        or (first.segment, first.chunk.part) != (step.segment, step.chunk.part)
    ):
        return False
    return step.chunk.position + step.chunk.size - first.chunk.position <= max_bytes
