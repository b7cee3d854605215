"""Decompresses the records of a batch at the lowest cost per call. All functions are thread-safe.

`EXPANDERS[codec](payload, limit)` returns the records, or None if they exceed `limit` bytes. It raises
DecompressionError for a damaged payload. The work stops within one block of the limit.

A limit of at most `QUICK_LIMIT` marks a caller that must not be delayed, such as the event loop. That caller also gets
None for a payload that is expensive for its output (many tiny frames or blocks, or lz4 block checksums; no client sends
these), and repeats the call elsewhere with a larger limit. With `thorough`, only the size decides at any limit.

Each expander decodes the usual framing, one frame or block, in a single call of the library. Everything else, including
every fault, goes to `readers.py`, which defines what is valid.
"""

from __future__ import annotations

import struct
import threading
import zlib
from collections.abc import Callable, Iterator
from functools import lru_cache
from typing import Protocol

import cramjam
import lz4.block
import lz4.frame

from odradek.log.errors import DecompressionError, UnknownCompressionError
from odradek.log.records.batch import Buffer
from odradek.log.records.compression.readers import (
    LZ4_BLOCK,
    LZ4_HEADER,
    LZ4_STORED,
    MAX_PIECE,
    XERIAL_HEADER,
    XERIAL_MAGIC,
    ZSTD_SLICE,
    OverLimit,
    lz4_header,
    read_gzip,
    read_lz4,
    read_snappy,
    read_zstd,
    zstd,
)

QUICK_LIMIT = 1024 * 1024
# A quick caller gets so many pieces, and one more for each so many bytes of output.
_FREE_PIECES = 4
_BYTES_PER_PIECE = 2048


class Expander(Protocol):
    def __call__(self, payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None: ...


def _is_quick(limit: int, thorough: bool) -> bool:
    return limit <= QUICK_LIMIT and not thorough


def join(pieces: Iterator[Buffer], limit: int, thorough: bool) -> bytes | None:
    """The output of a reader as an expander's result."""
    quick = _is_quick(limit, thorough)
    parts: list[Buffer] = []
    size = 0
    try:
        for piece in pieces:
            parts.append(piece)
            size += len(piece)
            if quick and len(parts) > _FREE_PIECES + size // _BYTES_PER_PIECE:
                return None
    except OverLimit:
        return None
    if size > MAX_PIECE:
        # bytes.join releases the GIL only if all parts are of type bytes.
        for index, part in enumerate(parts):
            parts[index] = bytes(part)
    return b"".join(parts)


def _expand_gzip(payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None:
    if len(payload) <= MAX_PIECE:
        member = zlib.decompressobj(31)
        try:
            plain = member.decompress(payload, limit + 1 if limit < MAX_PIECE else MAX_PIECE)
        except zlib.error as e:
            raise DecompressionError(f"gzip: {e}") from None
        if len(plain) > limit:
            return None
        if member.eof and not member.unused_data:
            return plain
    return join(read_gzip(payload, limit), limit, thorough)


_xerial_start = struct.Struct(">8s8xi").unpack_from
_XERIAL_START = len(XERIAL_HEADER) + 4
_snappy_size, _snappy_decompress = cramjam.snappy.decompress_raw_len, cramjam.snappy.decompress_raw


def _expand_snappy(payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None:
    if len(payload) > _XERIAL_START:
        magic, size = _xerial_start(payload)
        if magic != XERIAL_MAGIC or size == len(payload) - _XERIAL_START:
            block = payload[_XERIAL_START:] if magic == XERIAL_MAGIC else payload
            try:
                size = _snappy_size(block)
                if size <= limit and size <= MAX_PIECE and size <= 64 * len(block):
                    return bytes(_snappy_decompress(block))
            except cramjam.DecompressionError:
                pass
    return join(read_snappy(payload, limit), limit, thorough)


_lz4_start = struct.Struct("<7sI").unpack_from
_lz4_sized_start = struct.Struct("<15sI").unpack_from
_lz4_word = struct.Struct("<I").unpack_from
_lz4_decompress = lz4.block.decompress
_LZ4_HAS_CONTENT_SIZE = 0x08


@lru_cache(1024)
def _lz4_layout(header: bytes) -> tuple[int, int, bool]:
    return lz4_header(memoryview(header), True)


def _expand_lz4(payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None:
    plain: bytes | None
    try:
        header, size = _lz4_start(payload)
        if header[4] & _LZ4_HAS_CONTENT_SIZE:
            header, size = _lz4_sized_start(payload)
        start, block_max, block_checksums = _lz4_layout(header)
        start += 4
        if block_checksums:
            if _is_quick(limit, thorough):
                return None
        elif 0 < size <= block_max and not _lz4_word(payload, start + size)[0]:
            plain = _lz4_decompress(payload[start : start + size], block_max)
            return plain if len(plain) <= limit else None
        elif 0 < (stored := size - LZ4_STORED) <= block_max and not _lz4_word(payload, start + stored)[0]:
            return bytes(payload[start : start + stored]) if stored <= limit else None
        elif header == LZ4_HEADER and (plain := _whole_lz4_frame(payload, limit)) is not None:
            return plain
    except (struct.error, RuntimeError, lz4.block.LZ4BlockError):
        pass
    return join(read_lz4(payload, limit), limit, thorough)


def _whole_lz4_frame(payload: Buffer, limit: int) -> bytes | None:
    """Decodes a frame of several blocks that begins with `LZ4_HEADER`. None if it might exceed `limit` or is cut."""
    position, capacity, most = len(LZ4_HEADER), 0, min(limit, MAX_PIECE)
    while word := _lz4_word(payload, position)[0]:
        position += 4 + (word & ~LZ4_STORED)
        capacity += LZ4_BLOCK
        # Tiny blocks are left to the reader, which counts them.
        if capacity > most or capacity > LZ4_BLOCK + 256 * position:
            return None
    if capacity <= LZ4_BLOCK:
        return None
    context = lz4.frame.create_decompression_context()
    plain, read, is_complete = lz4.frame.decompress_chunk(context, payload[: position + 4], max_length=capacity)
    return plain if is_complete and read == position + 4 else None


_ZSTD_MAGIC = 0xFD2FB528
_ZSTD_SINGLE_SEGMENT = 0x20
_ZSTD_SIZE_FLAGS = 0xC0 | _ZSTD_SINGLE_SEGMENT
_ZSTD_MAX_WINDOW = 8 * 1024 * 1024
_ZSTD_MAX_KEPT = 512 * 1024
"""A context that streamed more than this is dropped, because it keeps a copy of the output."""
_zstd_start = struct.Struct("<IB").unpack_from
_zstd_frame_size = zstd.get_frame_size


class _ZstdContext(threading.local):
    """A reusable context for each thread. The standard library's decompressor cannot be reused after a frame."""

    decompress: Callable[[Buffer, int], bytes] | None = None
    content_size: Callable[[Buffer], int]
    error: type[Exception] = zstd.ZstdError

    def open(self) -> Callable[[Buffer, int], bytes] | None:
        """None if zstandard has an older libzstd than the reader, since that may accept more damaged frames."""
        import zstandard  # at the first use, because it takes memory

        if zstd.zstd_version_info > zstandard.ZSTD_VERSION:
            return None
        self.content_size, self.error = zstandard.frame_content_size, zstandard.ZstdError
        self.decompress = zstandard.ZstdDecompressor(max_window_size=_ZSTD_MAX_WINDOW).decompress
        return self.decompress


_zstd_context = _ZstdContext()


def _expand_zstd(payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None:
    context = _zstd_context
    most = limit if limit < MAX_PIECE else MAX_PIECE
    try:
        magic, flags = _zstd_start(payload)
        # zstandard ignores what follows a frame, and allocates any size that a frame declares.
        if (
            magic == _ZSTD_MAGIC
            and _zstd_frame_size(payload) == len(payload)
            and (decompress := context.decompress or context.open())
        ):
            if not flags & _ZSTD_SIZE_FLAGS:
                context.decompress = None
                plain = decompress(payload, most)
                if len(plain) <= _ZSTD_MAX_KEPT:
                    context.decompress = decompress
                return plain
            size = context.content_size(payload)
            if size > limit and not thorough:
                return None
            # A frame of known size is decoded without checks of its window. The reader does that up to ZSTD_SLICE.
            if 0 < size <= most and (flags & _ZSTD_SINGLE_SEGMENT or max(size, len(payload)) <= ZSTD_SLICE):
                return decompress(payload, most)
    except (struct.error, zstd.ZstdError, context.error):
        pass
    return join(read_zstd(payload, limit), limit, thorough)


def _no_codec(payload: Buffer, limit: int, thorough: bool = False, /) -> bytes | None:
    raise UnknownCompressionError("codec 0 has no decompressor")


EXPANDERS: tuple[Expander, ...] = (_no_codec, _expand_gzip, _expand_snappy, _expand_lz4, _expand_zstd)
