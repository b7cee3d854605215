"""The index of a remote segment: where its chunks are, and which transactions its markers abort.

Big-endian: the number of chunks (4), 32 bytes for each chunk, then the entries of Kafka's `.txnindex`. The manifest
has the checksum and the format version.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import attrgetter
from struct import Struct
from typing import NamedTuple

from odradek.log.remote.store.interface import Damaged
from odradek.log.segments import txn_index
from odradek.log.segments.txn_index import AbortedTxn

_COUNT = Struct(">I")
_CHUNK = Struct(">qqIIII")


class Chunk(NamedTuple):
    """Whole batches: `size` bytes at `position` of a part. The smallest unit that is read and verified."""

    last_offset: int
    max_timestamp: int
    part: int
    position: int
    size: int
    checksum: int


class SegmentIndex(NamedTuple):
    chunks: tuple[Chunk, ...]
    aborted: tuple[AbortedTxn, ...]
    """In the order of their markers."""

    def position_of(self, offset: int) -> int:
        """The position in `chunks` of the first chunk with a record at or above `offset`."""
        return bisect_left(self.chunks, offset, key=attrgetter("last_offset"))


def encode_index(index: SegmentIndex) -> bytes:
    chunks = (_CHUNK.pack(*chunk) for chunk in index.chunks)
    aborted = (txn_index.ENTRY.pack(txn_index.VERSION, *txn) for txn in index.aborted)
    return b"".join((_COUNT.pack(len(index.chunks)), *chunks, *aborted))


def decode_index(data: bytes) -> SegmentIndex:
    """Parse an index object. Raises `Damaged` for a wrong length. Only the manifest's checksum shows other damage."""
    end = _COUNT.size + int.from_bytes(data[: _COUNT.size]) * _CHUNK.size
    if end > len(data) or (len(data) - end) % txn_index.ENTRY.size:
        raise Damaged("an index is truncated")
    return SegmentIndex(
        tuple(map(Chunk._make, _CHUNK.iter_unpack(data[_COUNT.size : end]))),
        tuple(AbortedTxn(*entry[1:]) for entry in txn_index.ENTRY.iter_unpack(data[end:])),
    )
