"""Steps from batch to batch, in a file or in memory. Nothing here decodes a record.

Every format has its offset, its size and its magic at the same place.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final, NamedTuple

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC_OFFSET,
    MIN_COUNTED_SIZE,
    MIN_SIZE_FOR_MAGIC,
    Buffer,
)

READ_BYTES: Final = 1 << 20
"""Read at a time for whole batches."""
_CHUNK_BYTES: Final = 8192
"""Read at a time: many headers of small batches, and little of the records of a large one."""
_BELOW_ANY_OFFSET: Final = -(1 << 64)

_FIELDS: Final = Struct(">qi4xB4xhi16xq6xi").unpack_from
"""Base offset, length, magic, attributes, last offset delta, producer id and the number of records."""
_LENGTH: Final = Struct(">8xi").unpack_from
_TO_LAST_OFFSET: Final = 27
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor

ReadAt = Callable[[int, int, int], Buffer]
"""Takes a size, a position and how many of those bytes are needed. It returns fewer only if the source ends."""


class BatchHeader(NamedTuple):
    """Where a batch lies, and what it is. One of magic 0 or 1 names only its last offset, which is also `offset`."""

    offset: int
    last_offset: int
    position: int
    size: int
    magic: int
    attributes: int = 0
    producer_id: int = -1
    is_empty: bool = False


def walk_headers(
    read: ReadAt, position: int, end: int, source: str, target: int = _BELOW_ANY_OFFSET, first_bytes: int = _CHUNK_BYTES
) -> Iterator[BatchHeader]:
    """Yield the whole batches from `position` to `end`, without those that end below the offset `target`.

    `first_bytes` is the size of the first read. The walk ends silently at an incomplete batch. At an impossible size,
    it raises `CorruptRecordError`, which names `source`.
    """
    wanted = first_bytes
    while end - position > MIN_SIZE_FOR_MAGIC:
        chunk = read(min(wanted, end - position), position, HEADER_SIZE)
        at, limit = 0, len(chunk) - HEADER_SIZE
        if limit < 0:  # a message of an old format can be shorter than a header
            if len(chunk) <= MIN_SIZE_FOR_MAGIC or (chunk[MAGIC_OFFSET] >= 2 and len(chunk) < _TO_LAST_OFFSET):
                return
            chunk, limit = bytes(chunk).ljust(HEADER_SIZE, b"\0"), 0
        while at <= limit:
            offset, length, magic, attributes, delta, producer_id, count = _FIELDS(chunk, at)
            if length < MIN_COUNTED_SIZE:
                raise _invalid_size(length, position + at, source)
            size = length + LOG_OVERHEAD
            last = offset + delta if magic >= 2 else offset
            if last >= target:
                if position + at + size > end:
                    return
                if magic >= 2:
                    fields = offset, last, position + at, size, magic, attributes, producer_id, not count
                    yield _new(BatchHeader, fields)
                else:
                    yield BatchHeader(offset, last, position + at, size, magic)
            at += size
        position += at
        wanted = _CHUNK_BYTES if size < _CHUNK_BYTES else HEADER_SIZE


def walk_memory(data: memoryview, position: int = 0) -> Iterator[BatchHeader]:
    """`walk_headers` for batches in memory, which it does not copy."""
    return walk_headers(lambda size, at, _: data[at : at + size], position, len(data), "a buffer")


def walk_batches(
    read: ReadAt, position: int, end: int, source: str, read_bytes: int = READ_BYTES
) -> Iterator[tuple[int, memoryview]]:
    """Yield the position and the bytes of each whole batch from `position` to `end`. The bytes may be kept.

    It ends and fails as `walk_headers` does.
    """
    chunk_start, chunk = position, memoryview(b"")
    while end - position > MIN_SIZE_FOR_MAGIC:
        at, need = position - chunk_start, MIN_SIZE_FOR_MAGIC
        if at + need <= len(chunk):
            (length,) = _LENGTH(chunk, at)
            if length < MIN_COUNTED_SIZE:
                raise _invalid_size(length, position, source)
            need = length + LOG_OVERHEAD
            if position + need > end:
                return
            if at + need <= len(chunk):
                yield position, chunk[at : at + need]
                position += need
                continue
        chunk_start, chunk = position, memoryview(read(min(max(read_bytes, need), end - position), position, need))
        if len(chunk) < need:
            return


def _invalid_size(length: int, position: int, source: str) -> CorruptRecordError:
    return CorruptRecordError(f"invalid size field {length} at position {position} of {source}")
