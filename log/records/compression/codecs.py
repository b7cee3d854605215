"""The four codecs of the record format, with bounds on what a payload may expand to.

Written: gzip one member; snappy in the xerial stream framing; lz4 frames of independent 64 KiB blocks; zstd one frame.
Read: additionally one bare snappy block, lz4 frames of any block size, several gzip members or zstd frames.
The readers are in `expansion.py`.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator
from enum import IntEnum
from typing import Any, Protocol

import cramjam
import lz4.block
import zstandard

from odradek.log.errors import RecordTooLargeError, UnknownCompressionError
from odradek.log.records.batch import Buffer
from odradek.log.records.compression.expansion import MAGIC_0, STORED, Pieces, expand
from odradek.log.records.compression.readers import (
    LZ4_BLOCK,
    LZ4_HEADER,
    LZ4_STORED,
    XERIAL_HEADER,
    OverLimit,
)
from odradek.log.records.core import Reader

DECOMPRESSION_LIMIT = 128 * 1024 * 1024
"""What one batch sent by a client may expand to, in bytes."""
STORED_DECOMPRESSION_LIMIT = 1024 * 1024 * 1024
"""What one batch that already lies in a log may expand to, in bytes."""


class Codec(IntEnum):
    """Codec numbers of the batch attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4

    @property
    def config_name(self) -> str:
        """The name in `compression.type` and in the dump tool's output."""
        return self.name.lower()


_BY_NUMBER = {codec.value: codec for codec in Codec}
_BY_NAME = {codec.name.lower(): codec for codec in Codec} | {"uncompressed": Codec.NONE}


def codec_for(number: int) -> Codec:
    """Return the codec with this number. Raises UnknownCompressionError for a number that is not assigned."""
    try:
        return _BY_NUMBER[number]
    except KeyError:
        raise UnknownCompressionError(f"unknown compression codec {number}") from None


def codec_named(name: str) -> Codec:
    """The codec of a `compression.type` value other than `producer`. Raises UnknownCompressionError."""
    try:
        return _BY_NAME[name]
    except KeyError:
        raise UnknownCompressionError(f"unknown compression type {name!r}") from None


def compress(codec: int, data: Buffer, level: int | None = None) -> bytes:
    """The compressed form of `data`; `level` None is the codec's default (gzip -1, lz4 9, zstd 3)."""
    match codec:
        case Codec.NONE:
            return bytes(data)
        case Codec.GZIP:
            deflate = zlib.compressobj(-1 if level is None else level, zlib.DEFLATED, 31)
            return deflate.compress(data) + deflate.flush()
        case Codec.SNAPPY:
            return _compress_xerial(data)
        case Codec.LZ4:
            return _compress_lz4(data, 9 if level is None else level)
        case Codec.ZSTD:
            return zstandard.compress(data, 3 if level is None else level)
    raise UnknownCompressionError(f"unknown compression codec {codec}")


def decompress(codec: int, data: Buffer, limit: int = DECOMPRESSION_LIMIT, *, check_lz4_header: bool = True) -> bytes:
    """The plain bytes of a payload.

    Raises DecompressionError when the payload is damaged, RecordTooLargeError when it would expand beyond `limit`
    bytes (the work stops there), UnknownCompressionError for a number without a codec. `check_lz4_header` is off for
    magic 0, whose writers computed the lz4 header checksum over the wrong bytes.
    """
    if codec_for(codec) is Codec.NONE:
        return bytes(data)
    plain = expand(Reader(memoryview(data)), codec, limit, STORED if check_lz4_header else MAGIC_0, False)
    if plain is None:
        raise too_large(limit)
    return plain


def pieces_of(codec: int, data: Buffer, limit: int) -> Iterator[Buffer]:
    """What `decompress` joins, for a codec other than none. Raises DecompressionError and OverLimit."""
    pieces = Pieces(Reader(memoryview(data)), codec, limit, STORED)
    while (piece := pieces.next()) is not None:
        yield memoryview(piece)


class Room(Protocol):
    """Memory that grows: who expands into it asks for what it needs."""

    def space(self, at: int, size: int) -> memoryview:
        """At least ``size`` writable bytes that begin at position ``at``; what lies before stays."""
        ...


class GrowingRoom:
    """A buffer as room, at least doubled where it grows, to no less than ``least`` bytes."""

    def __init__(self, size: int, least: int = 0, allocate: Callable[[int], Any] = bytearray) -> None:
        self._least = least
        self._allocate = allocate
        self.data = allocate(size)

    def space(self, at: int, size: int) -> memoryview:
        if at + size > len(self.data):
            grown = self._allocate(max(at + size, 2 * len(self.data), self._least))
            grown[:at] = memoryview(self.data)[:at]
            self.data = grown
        return memoryview(self.data)[at:]


def decompress_into(codec: int, data: Buffer, room: Room, at: int, limit: int = DECOMPRESSION_LIMIT) -> int:
    """Expand to position ``at`` of a room and return where that ends.

    Raises as :func:`decompress` does.
    """
    try:
        for chunk in (data,) if codec_for(codec) is Codec.NONE else pieces_of(codec, data, limit):
            room.space(at, len(chunk))[: len(chunk)] = chunk
            at += len(chunk)
    except OverLimit:
        raise too_large(limit) from None
    return at


def too_large(limit: int) -> RecordTooLargeError:
    return RecordTooLargeError(f"the compressed records expand to more than {limit} bytes")


# snappy

_XERIAL_BLOCK = 32 * 1024
_INT32 = struct.Struct(">i")


def _compress_xerial(data: Buffer) -> bytes:
    view = memoryview(data)
    parts = [XERIAL_HEADER]
    for start in range(0, len(view), _XERIAL_BLOCK):
        block = bytes(cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK]))
        parts += (_INT32.pack(len(block)), block)
    return b"".join(parts)


# lz4

_LZ4_FAST = 9  # Kafka's default level
_LZ4_HIGHEST = 12  # liblz4's highest level; Kafka accepts up to 17
_UINT32_LE = struct.Struct("<I")


def _compress_lz4(data: Buffer, level: int) -> bytes:
    view = memoryview(data)
    parts: list[bytes | memoryview] = [LZ4_HEADER]
    for start in range(0, len(view), LZ4_BLOCK):
        raw = view[start : start + LZ4_BLOCK]
        block = _lz4_block(raw, level)
        if len(block) < len(raw):
            parts += (_UINT32_LE.pack(len(block)), block)
        else:
            parts += (_UINT32_LE.pack(len(raw) | LZ4_STORED), raw)
    parts.append(_UINT32_LE.pack(0))
    return b"".join(parts)


def _lz4_block(raw: memoryview, level: int) -> bytes:
    """Compress one lz4 block.

    As in Kafka, the default level selects the fast compressor and every other level the high-compression one.
    """
    mode = "default" if level == _LZ4_FAST else "high_compression"
    block: bytes = lz4.block.compress(raw, mode=mode, compression=min(level, _LZ4_HIGHEST), store_size=False)
    return block
