"""Reads a `.log` file that may be damaged anywhere, and tells its intact batches from the rest.

A batch is intact if it is whole, its checksum is right, and the fields outside the checksum fit its neighbours. After
damage the scan looks for the next intact batch, so that one bad length hides nothing else.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError, LogError
from odradek.log.files.read_errors import PAGE_BYTES, Read, read_around
from odradek.log.records.batch import (
    ATTRIBUTES_OFFSET,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MIN_COUNTED_SIZE,
    MIN_SIZE_FOR_MAGIC,
    RecordBatch,
)
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import iter_keys
from odradek.log.segments.file_records import FileRecords
from odradek.platform.disk import watched_read
from odradek.platform.files import fs

READ_BYTES = 1 << 18
LARGE_BYTES = 8 << 20
"""A damaged length must not make a check read a gigabyte into memory: above this, the next header has to confirm it."""
UNREADABLE = "cannot be read from the disk"

EpochAt = Callable[[int], int | None]


class Intact(NamedTuple):
    position: int
    first_offset: int
    """Of an old format's wrapper, its last offset, unless damage precedes it."""
    batch: RecordBatch | LegacyBatch

    @property
    def end(self) -> int:
        return self.position + self.batch.size_in_bytes


class Broken(NamedTuple):
    """The bytes between two intact batches, and the offsets that they may have held."""

    positions: range
    offsets: range
    reason: str


class BatchScan:
    """One pass over `size` bytes whose batches lie within `offsets`. `epoch_at` is what the leader epoch file says."""

    def __init__(self, read: Read, size: int, offsets: range, epoch_at: EpochAt = lambda offset: None) -> None:
        self._read = read
        self._size = size
        self._offsets = offsets
        self._epoch_at = epoch_at
        self._chunk, self._chunk_start = memoryview(b""), 0
        self.headers = 0
        """See `Seal.headers`."""
        self.unreadable: set[int] = set()
        """The numbers of the pages that the disk could not read."""

    def __iter__(self) -> Iterator[Intact | Broken]:
        """Yield the intact batches and the broken parts in file order.

        Raises what `read` raises, except read errors.
        """
        position, following, reason = 0, self._offsets.start, ""
        for found in self._judged():
            if isinstance(found, str):
                reason = reason or found
                continue
            if reason:
                with suppress(LogError, StopIteration):
                    found = found._replace(first_offset=max(following, first_offset_of(found.batch)))
                yield Broken(range(position, found.position), range(following, found.first_offset), reason)
            self.headers = zlib.crc32(found.batch.view[:ATTRIBUTES_OFFSET], self.headers)
            yield found
            position, following, reason = found.end, found.batch.last_offset + 1, ""
        if reason:
            yield Broken(range(position, self._size), range(following, self._offsets.stop), reason)

    def _judged(self) -> Iterator[Intact | str]:
        """Yield each batch whose offset and epoch fit its neighbours, or else the reason.

        Only the next batch shows that an offset or an epoch is too high, so each is held back for one step.
        """
        following, epoch = self._offsets.start, self._epoch_at(self._offsets.start - 1)
        held: Intact | None = None
        for found in self.checksummed():
            if held is not None:
                if isinstance(found, Intact) and found.first_offset <= held.batch.last_offset:
                    span = held.batch.last_offset + 1 - held.first_offset
                    if held.first_offset == following:
                        found = _misplaced(found)
                    else:  # a gap precedes it: unless it fills that exactly, either may be wrong
                        yield _misplaced(held)
                        held = found if found.first_offset == following + span else None
                        continue
                later = found.batch.partition_leader_epoch if isinstance(found, Intact) else None
                yield (judged := self._with_its_epoch(held, epoch, later))
                if judged is held:
                    following, epoch = held.batch.last_offset + 1, held.batch.partition_leader_epoch
            if isinstance(found, Intact) and found.first_offset < following:
                found = _misplaced(found)
            held = found if isinstance(found, Intact) else None
            if held is None:
                yield found
        if held is not None:
            yield self._with_its_epoch(held, epoch, None)

    def _with_its_epoch(self, found: Intact, earlier: int | None, later: int | None) -> Intact | str:
        """Return the batch if its leader epoch fits, or else the reason.

        An epoch that only the leader epoch file contradicts is taken for a fault of that file.
        """
        epoch = found.batch.partition_leader_epoch
        if epoch in (earlier, later, -1):
            return found
        expected = self._epoch_at(found.first_offset)
        if later is None:
            later = self._epoch_at(found.batch.last_offset + 1)
        if epoch >= 0 and (expected in (None, epoch) or (earlier or 0) <= epoch <= (later or 0)):
            return found
        return f"position {found.position}: leader epoch {epoch} does not fit offset {found.first_offset}"

    def checksummed(self) -> Iterator[Intact | str]:
        """The batches with the right checksum within `offsets`, not yet compared with each other, and the faults."""
        position = 0
        while position < self._size:
            found = self._batch_at(position)
            if isinstance(found, str):
                yield f"position {position}: {found}"
                position = self._next_batch(position)
            else:
                is_inside = self._offsets.start <= found.first_offset <= found.batch.last_offset < self._offsets.stop
                yield found if is_inside else _misplaced(found)
                position = found.end

    def _batch_at(self, position: int) -> Intact | str:
        head = self._bytes(position, MIN_SIZE_FOR_MAGIC)
        if self.unreadable and self._is_unreadable(position, len(head)):
            return UNREADABLE
        if len(head) < MIN_SIZE_FOR_MAGIC:
            return "the file ends inside a batch"
        size, magic = _size_of(head), head[MAGIC_OFFSET]
        if size < (HEADER_SIZE if magic == 2 else LOG_OVERHEAD + MIN_COUNTED_SIZE):
            return f"invalid size field {size - LOG_OVERHEAD}"
        if magic > 2:
            return f"unknown record format: magic {magic}"
        if position + size > self._size or (size > LARGE_BYTES and not self._may_begin(position + size)):
            return f"no whole batch of {size} bytes"
        data = self._bytes(position, size)
        if self.unreadable and self._is_unreadable(position, size):  # zeros can have the right checksum
            return UNREADABLE
        try:
            batch = RecordBatch(data) if magic == 2 else LegacyBatch(data)
        except CorruptRecordError as error:
            return str(error)
        if not batch.is_valid():
            return "wrong checksum"
        return Intact(position, batch.base_offset if magic == 2 else batch.last_offset, batch)

    def _is_unreadable(self, position: int, size: int) -> bool:
        return not self.unreadable.isdisjoint(range(position // PAGE_BYTES, (position + size - 1) // PAGE_BYTES + 1))

    def _may_begin(self, position: int) -> bool:
        head, _ = read_around(self._read, MIN_SIZE_FOR_MAGIC, position)
        return position == self._size or int.from_bytes(head[:8]) in self._offsets or not any(head)

    def _next_batch(self, damaged: int) -> int:
        """Find the position of the first batch after a damaged one.

        That is where the length says, if a batch or the end is there. A batch that is searched for may be part of a
        record's value, so it counts only if another one, or the end of the file, follows it.
        """
        size = _size_of(self._bytes(damaged, LOG_OVERHEAD))
        if size > LOG_OVERHEAD and (damaged + size == self._size or self._end_of_batch(damaged + size) is not None):
            return damaged + size
        for start in range(damaged + 1, self._size, READ_BYTES):
            data = bytes(self._bytes(start, READ_BYTES + MAGIC_OFFSET))
            at = -1
            while (at := data.find(2, at + 1 + MAGIC_OFFSET) - MAGIC_OFFSET) >= 0:
                end = self._end_of_batch(start + at) if int.from_bytes(data[at : at + 8]) in self._offsets else None
                if end is not None and (end == self._size or self._end_of_batch(end) is not None):
                    return start + at
        return self._size

    def _end_of_batch(self, position: int) -> int | None:
        found = self._batch_at(position)
        return None if isinstance(found, str) else found.end

    def _bytes(self, position: int, size: int) -> memoryview:
        """Read `size` bytes at `position`, or fewer at the end of the file."""
        at, size = position - self._chunk_start, min(size, self._size - position)
        if size <= 0:
            return memoryview(b"")
        if at < 0 or at + size > len(self._chunk):
            wanted = min(max(size, READ_BYTES), self._size - position)
            data, unreadable = read_around(self._read, wanted, position)
            self.unreadable.update(each.start // PAGE_BYTES for each in unreadable)
            self._chunk, self._chunk_start, at = memoryview(data), position, 0
        return self._chunk[at : at + size]


def intact_in(records: FileRecords, base_offset: int) -> Iterator[Intact]:
    """The intact batches of a segment's file. Raises `OSError`."""
    file = records.open()
    scan = BatchScan(
        lambda size, at: watched_read(fs.pread, file.fd, size, at), records.size, range(base_offset, MAX_INT64)
    )
    return (found for found in scan if isinstance(found, Intact))


def first_offset_of(batch: RecordBatch | LegacyBatch) -> int:
    """The first offset of a batch of any format. An old format's wrapper has it only inside."""
    return batch.base_offset if batch.magic == 2 else next(iter_keys(batch, STORED_DECOMPRESSION_LIMIT))[0]


def _size_of(head: memoryview) -> int:
    return LOG_OVERHEAD + int.from_bytes(head[8:LOG_OVERHEAD], signed=True)


def _misplaced(found: Intact) -> str:
    return f"position {found.position}: offsets {found.first_offset} to {found.batch.last_offset} are out of order"
