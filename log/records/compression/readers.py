"""The reader of gzip, and the headers of snappy and lz4, for `expansion.Pieces`. All are thread-safe.

The libraries decompress without the GIL but copy their output with it, so a piece has a bounded size.

Each codec has one library: zlib, cramjam, lz4 and zstandard. cramjam's lz4 reader guesses whether a block starts with a
size, and the standard library's zstd needs a new context for each frame, which costs more than a small batch.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from functools import lru_cache

import lz4.frame

from odradek.log.errors import DecompressionError
from odradek.log.records.batch import Buffer

MAX_PIECE = 4 * 1024 * 1024


class OverLimit(Exception):
    """The payload expands to more than the limit."""


# gzip

# A decompressor copies the input that follows its member, so many small members take quadratic time unless sliced.
_LATER_GZIP_SLICE = 16 * 1024


def read_gzip(data: Buffer, limit: int, slice_bytes: int = MAX_PIECE) -> Iterator[Buffer]:
    view, at = memoryview(data), 0
    member = zlib.decompressobj(31)
    while taken := view[at : at + slice_bytes]:
        try:
            piece = member.decompress(taken, limit + 1 if limit < MAX_PIECE else MAX_PIECE)
        except zlib.error as e:
            raise DecompressionError(f"gzip: {e}") from None
        limit -= len(piece)
        if limit < 0:
            raise OverLimit
        yield piece
        if member.eof:
            # Anything but another member is ignored after a member, as in Java's reader.
            if not (rest := member.unused_data) and at + slice_bytes >= len(view):
                return
            at += len(taken) - len(rest)
            if bytes(view[at : at + 2]) != b"\x1f\x8b":
                return
            member, slice_bytes = zlib.decompressobj(31), min(slice_bytes, _LATER_GZIP_SLICE)
        else:
            at += len(taken) - len(member.unconsumed_tail)
    raise DecompressionError("gzip: the stream ends early")


# snappy

XERIAL_MAGIC = b"\x82SNAPPY\x00"
XERIAL_HEADER = XERIAL_MAGIC + struct.pack(">ii", 1, 1)

# lz4

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
LZ4_BLOCK = 64 * 1024
LZ4_HEADER = _LZ4_MAGIC + b"\x60\x40\x82"
LZ4_STORED = 0x80000000
_LZ4_BLOCK_SIZES = {4: 64 * 1024, 5: 256 * 1024, 6: 1024 * 1024, 7: 4 * 1024 * 1024}


def xxh32(data: Buffer) -> int:
    """xxHash with 32 bits and seed 0, the checksum in lz4 frames. liblz4 ends a frame with that of its content.

    That takes 1 µs for a header and 50 µs for 64 KiB. The package xxhash takes a fifth, but Spark's executors lack it.
    """
    return int.from_bytes(lz4.frame.compress(data, content_checksum=True)[-4:], "little")


@lru_cache(1024)
def lz4_header(header: bytes, check: bool) -> tuple[int, bool, bool]:
    """The block size, whether blocks carry checksums, and whether the content's follows the end mark."""
    if header[:4] != _LZ4_MAGIC:
        raise DecompressionError("lz4: invalid frame magic number")
    flags, descriptor = header[4], header[5]
    if flags >> 6 != 1:
        raise DecompressionError(f"lz4: frame version {flags >> 6} is not supported")
    if not flags & 0x20:
        raise DecompressionError("lz4: frames of dependent blocks are not supported")
    if flags & 0x03 or descriptor & 0x8F:
        raise DecompressionError("lz4: reserved bits are set in the frame header")
    block_max = _LZ4_BLOCK_SIZES.get(descriptor >> 4)
    if block_max is None:
        raise DecompressionError(f"lz4: unknown block size code {descriptor >> 4}")
    if check and header[-1] != (xxh32(header[4:-1]) >> 8) & 0xFF:
        raise DecompressionError("lz4: wrong header checksum")
    return block_max, bool(flags & 0x10), bool(flags & 0x04)
