"""Reads remote segments, and verifies every byte against the checksums that descend from the manifest."""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from itertools import groupby, islice
from operator import attrgetter

from odradek.log.partition.local.offset_metadata import TimestampAndOffset
from odradek.log.partition.offset_lookup import first_record
from odradek.log.records.checksum import crc32c
from odradek.log.remote.batches import batches_in
from odradek.log.remote.manifest import NO_ABORT, Manifest, Segment
from odradek.log.remote.segment_index import Chunk, SegmentIndex, decode_index
from odradek.log.remote.store.interface import Damaged, Store
from odradek.log.remote.store.layout import INDEX_FILE, SNAPSHOT_FILE, Place, part_file
from odradek.log.segments.txn_index import AbortedTxn, ends_search

INDEX_CACHE_BYTES = 16 << 20
_ENTRY_BYTES = 256
"""The memory that a chunk or a transaction of a decoded index takes, roughly."""


class Reader:
    """Reads and verifies the objects of remote segments.

    Safe for several threads. Every method blocks, and raises `NotFound`, `Damaged` and `StoreError`.

    `NotFound` means that retention has removed the segment if the current manifest no longer names it.
    """

    def __init__(self, store: Store, index_cache_bytes: int = INDEX_CACHE_BYTES) -> None:
        self.store = store
        self.index_cache_bytes = index_cache_bytes
        self._lock = threading.Lock()
        self._indexes: OrderedDict[str, SegmentIndex] = OrderedDict()
        self._cached_bytes = 0

    def cached_index(self, place: Place, segment: Segment) -> SegmentIndex | None:
        """The index if it is in memory. Does not block."""
        key = place.key(segment.name, INDEX_FILE)
        with self._lock:
            if key in self._indexes:
                self._indexes.move_to_end(key)
            return self._indexes.get(key)

    def index(self, place: Place, segment: Segment) -> SegmentIndex:
        index = self.cached_index(place, segment)
        if index is not None:
            return index
        key = place.key(segment.name, INDEX_FILE)
        index = decode_index(self._whole(key, segment.index_checksum))
        with self._lock:
            if key not in self._indexes:
                self._indexes[key] = index
                self._cached_bytes += _memory_of(index)
            while self._cached_bytes > self.index_cache_bytes and len(self._indexes) > 1:
                self._cached_bytes -= _memory_of(self._indexes.popitem(last=False)[1])
        return index

    def snapshot(self, place: Place, segment: Segment) -> bytes:
        """The producer snapshot at the segment's end offset."""
        return self._whole(place.key(segment.name, SNAPSHOT_FILE), segment.snapshot_checksum)

    def _whole(self, key: str, checksum: int) -> bytes:
        data = self.store.get(key).data
        if crc32c(data) != checksum:
            raise Damaged(f"{key} has a wrong checksum")
        return data

    def read(self, place: Place, segment: Segment, chunks: Sequence[Chunk]) -> memoryview:
        """The batches of consecutive chunks of one part, in one request."""
        key = place.key(segment.name, part_file(chunks[0].part))
        start = chunks[0].position
        data = memoryview(self.store.get_range(key, start, chunks[-1].position + chunks[-1].size - start))
        for chunk in chunks:
            found = data[chunk.position - start :][: chunk.size]
            if len(found) != chunk.size or crc32c(found) != chunk.checksum:
                where = f"bytes {chunk.position} to {chunk.position + chunk.size - 1}"
                raise Damaged(f"{key} is truncated or has a wrong checksum in {where}")
        return data

    def parts(self, place: Place, segment: Segment, start: int = 0, end: int | None = None) -> Iterator[memoryview]:
        """The batches of the chunks that hold offsets in [start, end), a part at a time."""
        index = self.index(place, segment)
        chunks = index.chunks[index.position_of(start) : None if end is None else index.position_of(end - 1) + 1]
        for _, of_part in groupby(chunks, attrgetter("part")):
            yield self.read(place, segment, list(of_part))

    def aborted(self, place: Place, manifest: Manifest, start: int, end: int) -> list[AbortedTxn]:
        """The aborted transactions that overlap [start, end) and have their marker in the store.

        These are all of them if `end` is at most `manifest.stable_offset`.
        """
        found: list[AbortedTxn] = []
        for segment in islice(manifest.segments, manifest.position_of(start), None):
            if segment.first_aborted != NO_ABORT and segment.first_aborted < end:
                aborted = self.index(place, segment).aborted
                for txn in islice(aborted, bisect_left(aborted, start, key=attrgetter("last_offset")), None):
                    if txn.first_offset < end:
                        found.append(txn)
                    if ends_search(txn, end):
                        return found
            if segment.stable_offset >= end:
                break
        return found

    def find_by_timestamp(
        self, place: Place, manifest: Manifest, timestamp: int, start: int, end: int
    ) -> TimestampAndOffset | None:
        """The first record in [start, end) with a timestamp of at least `timestamp`."""
        for segment in islice(manifest.segments, manifest.position_of(start), None):
            if segment.base_offset >= end:
                break
            if segment.max_timestamp >= timestamp and (found := self._find(place, segment, timestamp, start)):
                return found if found.offset < end else None
        return None

    def _find(self, place: Place, segment: Segment, timestamp: int, start: int) -> TimestampAndOffset | None:
        index = self.index(place, segment)
        for chunk in index.chunks[index.position_of(start) :]:
            if chunk.max_timestamp >= timestamp:
                for _, batch in batches_in(self.read(place, segment, [chunk])):
                    is_candidate = batch.max_timestamp >= timestamp and batch.last_offset >= start
                    if is_candidate and (found := first_record(batch, timestamp, start)):
                        return found
        return None


def _memory_of(index: SegmentIndex) -> int:
    return (len(index.chunks) + len(index.aborted) + 2) * _ENTRY_BYTES
