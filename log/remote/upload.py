"""Writes the objects of one remote segment. They count only once a manifest names the segment.

Each part is an object of its own, so no request is large, and an interrupted upload leaves only objects that a listing
finds. A multipart upload would leave parts that it does not.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.records.batch import NO_TIMESTAMP, Buffer
from odradek.log.records.checksum import crc32c
from odradek.log.records.stored_checks import verified
from odradek.log.remote.batches import batches_in
from odradek.log.remote.manifest import NO_ABORT, Segment
from odradek.log.remote.segment_index import Chunk, SegmentIndex, encode_index
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.layout import INDEX_FILE, SNAPSHOT_FILE, Place, new_name, part_file
from odradek.log.segments.txn_index import AbortedTxn
from odradek.platform.chance import Chance

PART_BYTES = 8 << 20
CHUNK_BYTES = 1 << 20


class Upload:
    """The upload of one remote segment.

    Call `add` for each part, then `finish`. Both raise `StoreError`, and can then be repeated with the same data.
    """

    def __init__(
        self, store: Store, place: Place, base_offset: int, leader_epoch: int, chance: Chance, name: str = ""
    ) -> None:
        """With `name`, the objects of that segment are written again. They must get the same bytes."""
        self._store = store
        self._place = place
        self._base_offset = self._next_offset = base_offset
        self._chunks: list[Chunk] = []
        self._last_checksum = 0
        self.name = name or new_name(base_offset, leader_epoch, chance)

    @property
    def size(self) -> int:
        """The bytes that are uploaded."""
        return sum(chunk.size for chunk in self._chunks)

    def add(self, data: Buffer) -> int:
        """Upload the whole batches at the start of `data`, about `PART_BYTES`, and return their size.

        Raises `CorruptRecordError`: followers would delete their good copies of a damaged batch that was uploaded.
        """
        view = memoryview(data)
        chunks = self._chunks_of(view, self._chunks[-1].part + 1 if self._chunks else 0)
        if not chunks:
            return 0
        size = chunks[-1].position + chunks[-1].size
        self._store.put(self._place.key(self.name, part_file(chunks[0].part)), view[:size])
        self._chunks += chunks
        self._next_offset = chunks[-1].last_offset + 1
        return size

    def _chunks_of(self, view: memoryview, part: int) -> list[Chunk]:
        chunks: list[Chunk] = []
        start = end = 0
        last, timestamp = self._next_offset - 1, NO_TIMESTAMP
        # The first batch of a segment's rest may begin before it.
        offsets = range(self._next_offset if self._chunks else 0, MAX_INT64)
        for batch in verified((batch for _, batch in batches_in(view)), offsets):
            position, end = end, end + batch.size_in_bytes
            if end - start > CHUNK_BYTES and position > start:
                chunks.append(Chunk(last, timestamp, part, start, position - start, crc32c(view[start:position])))
                start, timestamp = position, NO_TIMESTAMP
            if batch.last_offset <= last:
                raise CorruptRecordError(f"offset {batch.last_offset} does not follow offset {last}")
            last, timestamp = batch.last_offset, max(timestamp, batch.max_timestamp)
            self._last_checksum = batch.crc
        if end > start:
            chunks.append(Chunk(last, timestamp, part, start, end - start, crc32c(view[start:end])))
        return chunks

    def finish(self, end_offset: int, aborted: Iterable[AbortedTxn], snapshot: bytes, now_ms: int) -> Segment:
        """Write the index and the snapshot, and return the segment for the manifest.

        `snapshot` is the producer snapshot at `end_offset`. Of `aborted`, those with a marker here are kept.
        """
        if end_offset < self._next_offset:
            raise CorruptRecordError(f"offset {self._next_offset - 1} lies in a segment that ends before {end_offset}")
        kept = tuple(txn for txn in aborted if self._base_offset <= txn.last_offset < end_offset)
        index = SegmentIndex(tuple(self._chunks), kept)
        data = encode_index(index)
        self._store.put(self._place.key(self.name, INDEX_FILE), data)
        self._store.put(self._place.key(self.name, SNAPSHOT_FILE), snapshot)
        segment = segment_of(self.name, range(self._base_offset, end_offset), index, crc32c(data), snapshot, now_ms)
        return segment._replace(last_checksum=self._last_checksum)


def segment_of(
    name: str, offsets: range, index: SegmentIndex, index_checksum: int, snapshot: bytes, now_ms: int
) -> Segment:
    """A manifest's entry for these objects, apart from the checksum of the last batch."""
    open_from = (entry.current_txn_first_offset for entry in decode_snapshot(snapshot))
    return Segment(
        name=name,
        base_offset=offsets.start,
        end_offset=offsets.stop,
        size=sum(chunk.size for chunk in index.chunks),
        max_timestamp=max((chunk.max_timestamp for chunk in index.chunks), default=NO_TIMESTAMP),
        uploaded_ms=now_ms,
        stable_offset=min((offset for offset in open_from if offset is not None), default=offsets.stop),
        first_aborted=min((txn.first_offset for txn in index.aborted), default=NO_ABORT),
        index_checksum=index_checksum,
        snapshot_checksum=crc32c(snapshot),
        last_offset=index.chunks[-1].last_offset if index.chunks else -1,
    )
