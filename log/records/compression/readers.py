"""Readers of the four codecs' framings. They define which payloads are valid.

A reader yields the decompressed bytes in pieces, at least one for each frame or block that it handles in Python. It
raises DecompressionError for a damaged payload, and OverLimit as soon as the output would exceed `limit`. The libraries
decompress without the GIL but copy their output with it, so a piece has a bounded size.

cramjam is used for snappy only: its lz4 reader guesses whether a block starts with a size, and its zstd reader reports
a full buffer and corrupt input with the same exception.
"""

from __future__ import annotations

import struct
import sys
import zlib
from collections.abc import Callable, Iterator

import cramjam
import lz4.block
import lz4.frame

from odradek.log.errors import DecompressionError
from odradek.log.records.batch import Buffer

if sys.version_info >= (3, 14):
    from compression import zstd as zstd
else:
    from backports import zstd as zstd

MAX_PIECE = 4 * 1024 * 1024


class OverLimit(Exception):
    """The payload expands to more than the limit."""


# gzip and zstd

# A decompressor copies the input that follows its frame, so unsliced input of many small frames takes quadratic time.
ZSTD_SLICE = 32 * 1024
_GZIP_SLICE = 16 * 1024  # expands to about 16 MB at most


def read_gzip(data: Buffer, limit: int, slice_bytes: int = _GZIP_SLICE) -> Iterator[Buffer]:
    rest = memoryview(data)
    member = zlib.decompressobj(31)
    while rest:
        taken = rest[:slice_bytes]
        try:
            # Output below the maximum length means that the slice was consumed, up to the end of the member.
            piece = member.decompress(taken, limit + 1)
        except zlib.error as e:
            raise DecompressionError(f"gzip: {e}") from None
        limit -= len(piece)
        if limit < 0:
            raise OverLimit
        yield piece
        rest = rest[len(taken) - len(member.unused_data) :]
        if member.eof:
            # Anything but another member is ignored after a member, as in Java's reader.
            if bytes(rest[:2]) != b"\x1f\x8b":
                return
            member = zlib.decompressobj(31)
    raise DecompressionError("gzip: the stream ends early")


def read_zstd(data: Buffer, limit: int) -> Iterator[Buffer]:
    rest = memoryview(data)
    frame = zstd.ZstdDecompressor()
    while rest or not frame.needs_input:
        taken = rest[: ZSTD_SLICE if frame.needs_input else 0]
        try:
            piece = frame.decompress(taken, min(limit + 1, MAX_PIECE))
        except zstd.ZstdError as e:
            raise DecompressionError(f"zstd: {e}") from None
        limit -= len(piece)
        if limit < 0:
            raise OverLimit
        yield piece
        rest = rest[len(taken) :]
        if frame.eof:
            unread = len(rest) + len(frame.unused_data)
            if not unread:
                return
            rest = memoryview(data)[-unread:]
            frame = zstd.ZstdDecompressor()
    raise DecompressionError("zstd: the stream ends early")


# snappy

XERIAL_MAGIC = b"\x82SNAPPY\x00"
XERIAL_HEADER = XERIAL_MAGIC + struct.pack(">ii", 1, 1)
_XERIAL_MAGIC_INT = 0x82534E41 - 2**32
_XERIAL_MAX_BLOCK = 512 * 1024 * 1024
_XERIAL_START = struct.Struct(">8si")
_INT32 = struct.Struct(">i")


def read_snappy(data: Buffer, limit: int) -> Iterator[Buffer]:
    view = memoryview(data)
    if not view:
        raise DecompressionError("snappy: no data")
    if len(view) < len(XERIAL_HEADER) or view[:8] != XERIAL_MAGIC:
        yield from _snappy_block(view, limit)
        return
    total = 0
    position = len(XERIAL_HEADER)
    while position < len(view):
        if len(view) - position < 4:
            raise DecompressionError("snappy: the stream ends inside a block length")
        (size,) = _INT32.unpack_from(view, position)
        position += 4
        if size == _XERIAL_MAGIC_INT:
            # Streams may be concatenated: the rest of another header follows.
            position += len(XERIAL_HEADER) - 4
            if position > len(view):
                raise DecompressionError("snappy: the stream ends inside a header")
            yield b""
            continue
        if not 0 <= size <= _XERIAL_MAX_BLOCK or size > len(view) - position:
            raise DecompressionError(f"snappy: invalid block length {size}")
        for piece in _snappy_block(view[position : position + size], limit - total):
            total += len(piece)
            yield piece
        position += size


def check_xerial_headers(data: Buffer) -> None:
    """Of a payload that `read_snappy` has read: raise DecompressionError for a header that Java's reader refuses.

    Only a leader asks, so that such a batch stays readable where it is stored.
    """
    if len(data) < len(XERIAL_HEADER) or data[:8] != XERIAL_MAGIC:
        return
    position = 0
    while position < len(data):
        (size,) = _INT32.unpack_from(data, position)
        if size == _XERIAL_MAGIC_INT:
            magic, version = _XERIAL_START.unpack_from(data, position)
            if magic != XERIAL_MAGIC or version < 1:
                raise DecompressionError("snappy: a stream header has an unknown magic number or version")
            size = len(XERIAL_HEADER) - 4
        position += 4 + size


def _snappy_block(block: memoryview, limit: int) -> Iterator[Buffer]:
    try:
        announced = cramjam.snappy.decompress_raw_len(block)
        if announced > limit:
            raise OverLimit
        # A block holds at most 64 output bytes for three input bytes, so a larger claim is false.
        if announced > 64 * len(block):
            raise DecompressionError(f"snappy: a block of {len(block)} bytes claims to hold {announced}")
        plain = memoryview(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as e:
        raise DecompressionError(f"snappy: {e}") from None
    for start in range(0, len(plain) or 1, MAX_PIECE):
        yield plain[start : start + MAX_PIECE]


# lz4

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
LZ4_BLOCK = 64 * 1024
LZ4_HEADER = _LZ4_MAGIC + b"\x60\x40\x82"
LZ4_STORED = 0x80000000
_LZ4_BLOCK_SIZES = {4: 64 * 1024, 5: 256 * 1024, 6: 1024 * 1024, 7: 4 * 1024 * 1024}
_UINT32_LE = struct.Struct("<I")


def xxh32(data: Buffer) -> int:
    """xxHash with 32 bits and seed 0, the checksum in lz4 frames. liblz4 ends a frame with that of its content.

    That takes 1 µs for a header and 50 µs for 64 KiB. The package xxhash takes a fifth, but Spark's executors lack it.
    """
    return int.from_bytes(lz4.frame.compress(data, content_checksum=True)[-4:], "little")


def read_lz4(data: Buffer, limit: int, check_header: bool = True) -> Iterator[Buffer]:
    view = memoryview(data)
    position, block_max, block_checksums = lz4_header(view, check_header)
    total = 0
    while True:
        if len(view) - position < 4:
            raise DecompressionError("lz4: the frame ends before its end mark")
        (word,) = _UINT32_LE.unpack_from(view, position)
        position += 4
        if word == 0:
            # Kafka's reader takes a content checksum off the stream without checking it, and looks at nothing behind.
            return
        size = word & ~LZ4_STORED
        if size > block_max or size > len(view) - position:
            raise DecompressionError(f"lz4: invalid block length {size}")
        block = view[position : position + size]
        position += size
        if block_checksums:
            if len(view) - position < 4:
                raise DecompressionError("lz4: the frame ends inside a block checksum")
            if _UINT32_LE.unpack_from(view, position)[0] != xxh32(block):
                raise DecompressionError("lz4: wrong block checksum")
            position += 4
        try:
            # `uncompressed_size` is an upper bound, and declares that the block has no size prefix.
            chunk = block if word & LZ4_STORED else lz4.block.decompress(block, uncompressed_size=block_max)
        except lz4.block.LZ4BlockError as e:
            raise DecompressionError(f"lz4: {e}") from None
        total += len(chunk)
        if total > limit:
            raise OverLimit
        yield chunk


def lz4_header(view: memoryview, check: bool) -> tuple[int, int, bool]:
    """(position of the first block, block size, whether blocks carry checksums)."""
    if len(view) < 7 or view[:4] != _LZ4_MAGIC:
        raise DecompressionError("lz4: invalid frame magic number")
    flags, descriptor = view[4], view[5]
    if flags >> 6 != 1:
        raise DecompressionError(f"lz4: frame version {flags >> 6} is not supported")
    if not flags & 0x20:
        raise DecompressionError("lz4: frames of dependent blocks are not supported")
    if flags & 0x03 or descriptor & 0x8F:
        raise DecompressionError("lz4: reserved bits are set in the frame header")
    block_max = _LZ4_BLOCK_SIZES.get(descriptor >> 4)
    if block_max is None:
        raise DecompressionError(f"lz4: unknown block size code {descriptor >> 4}")
    end = 14 if flags & 0x08 else 6
    if len(view) <= end:
        raise DecompressionError("lz4: the frame ends inside its header")
    if check and view[end] != (xxh32(view[4:end]) >> 8) & 0xFF:
        raise DecompressionError("lz4: wrong header checksum")
    return end + 1, block_max, bool(flags & 0x10)


READERS: dict[int, Callable[[Buffer, int], Iterator[Buffer]]] = {
    1: read_gzip,
    2: read_snappy,
    3: read_lz4,
    4: read_zstd,
}
"""The readers by codec number."""
