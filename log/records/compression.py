"""The four codecs of the record format, with bounds on what a payload may expand to.

Written: gzip one member; snappy in the xerial stream framing; lz4 frames of independent 64 KiB blocks; zstd one frame.
Read: additionally one bare snappy block, lz4 frames of any block size, several gzip members or zstd frames.

cramjam is used for snappy only: its lz4 reader guesses whether a block starts with a size, and its zstd reader reports
a full buffer and corrupt input with the same exception.
"""

from __future__ import annotations

import struct
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from typing import Any, Protocol

import cramjam
import lz4.block
import lz4.frame

from odradek.log.errors import DecompressionError, RecordTooLargeError, UnknownCompressionError
from odradek.log.records.batch import Buffer
from odradek.log.records.xxhash32 import xxh32

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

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
    """Raises UnknownCompressionError for a number that is not assigned."""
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
            return zstd.compress(data, level=3 if level is None else level)
    raise UnknownCompressionError(f"unknown compression codec {codec}")


def decompress(codec: int, data: Buffer, limit: int = DECOMPRESSION_LIMIT, *, check_lz4_header: bool = True) -> bytes:
    """The plain bytes of a payload.

    Raises DecompressionError when the payload is damaged, RecordTooLargeError when it would expand beyond `limit`
    bytes (the work stops there), UnknownCompressionError for a number without a codec. `check_lz4_header` is off for
    magic 0, whose writers computed the lz4 header checksum over the wrong bytes.
    """
    if codec == Codec.LZ4 and (plain := _decompress_usual_lz4(data, limit)) is not None:
        return plain
    return b"".join(_chunks(codec, data, limit, check_lz4_header))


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
    for chunk in _chunks(codec, data, limit, True):
        room.space(at, len(chunk))[: len(chunk)] = chunk
        at += len(chunk)
    return at


def _chunks(codec: int, data: Buffer, limit: int, check_lz4_header: bool) -> Iterable[Buffer]:
    match codec:
        case Codec.NONE:
            return (data,)
        case Codec.GZIP:
            return _decompress_gzip(data, limit)
        case Codec.SNAPPY:
            return (_decompress_snappy(data, limit),)
        case Codec.LZ4:
            return _decompress_lz4(data, limit, check_lz4_header)
        case Codec.ZSTD:
            return _decompress_zstd(data, limit)
    raise UnknownCompressionError(f"unknown compression codec {codec}")


def _too_large(limit: int) -> RecordTooLargeError:
    return RecordTooLargeError(f"the compressed records expand to more than {limit} bytes")


# gzip and zstd

# A decompressor copies the input that follows its frame, so unsliced input of many small frames takes quadratic time.
_INPUT_SLICE = 32 * 1024


def _decompress_gzip(data: Buffer, limit: int) -> Iterator[bytes]:
    try:
        # Anything but another member is ignored after a member, as in Java's reader.
        yield from _frames("gzip", lambda: zlib.decompressobj(31), data, limit, lambda head: head == b"\x1f\x8b")
    except zlib.error as e:
        raise DecompressionError(f"gzip: {e}") from None


def _decompress_zstd(data: Buffer, limit: int) -> Iterator[bytes]:
    try:
        first_slice = len(data) if len(data) > _INPUT_SLICE and _is_large_zstd_frame(data) else _INPUT_SLICE
        yield from _frames("zstd", zstd.ZstdDecompressor, data, limit, lambda head: head != b"", first_slice)
    except zstd.ZstdError as e:
        raise DecompressionError(f"zstd: {e}") from None


def _is_large_zstd_frame(data: Buffer) -> bool:
    """Whether libzstd streams the first frame even when given all of it. Otherwise it skips the check of the window."""
    size = zstd.get_frame_info(data).decompressed_size
    return size is None or size > _INPUT_SLICE


def _frames(
    name: str,
    new_decompressor: Callable[[], Any],
    data: Buffer,
    limit: int,
    has_next: Callable[[bytes], bool],
    first_slice: int = _INPUT_SLICE,
) -> Iterator[bytes]:
    """The content of consecutive frames, each read by a decompressor with the standard library's interface.

    `has_next` decides from the two bytes after a frame whether another follows. A frame within `first_slice` bytes
    comes as one chunk, which need not be copied again.
    """
    rest = memoryview(data)
    total = 0
    decompressor = new_decompressor()
    size = first_slice
    while rest:
        piece, size = rest[:size], _INPUT_SLICE
        # Output below the maximum length means that the piece was consumed, up to the end of the frame.
        chunk = decompressor.decompress(piece, limit - total + 1)
        total += len(chunk)
        if total > limit:
            raise _too_large(limit)
        yield chunk
        rest = rest[len(piece) - len(decompressor.unused_data) :]
        if decompressor.eof:
            if not has_next(bytes(rest[:2])):
                return
            decompressor = new_decompressor()
    raise DecompressionError(f"{name}: the stream ends early")


# snappy

_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER = _XERIAL_MAGIC + struct.pack(">ii", 1, 1)
_XERIAL_MAGIC_INT = 0x82534E41 - 2**32
_XERIAL_BLOCK = 32 * 1024
_XERIAL_MAX_BLOCK = 512 * 1024 * 1024
_INT32 = struct.Struct(">i")


def _compress_xerial(data: Buffer) -> bytes:
    view = memoryview(data)
    parts = [_XERIAL_HEADER]
    for start in range(0, len(view), _XERIAL_BLOCK):
        block = bytes(cramjam.snappy.compress_raw(view[start : start + _XERIAL_BLOCK]))
        parts += (_INT32.pack(len(block)), block)
    return b"".join(parts)


def _decompress_snappy(data: Buffer, limit: int) -> bytes:
    view = memoryview(data)
    if not view:
        raise DecompressionError("snappy: no data")
    if len(view) < len(_XERIAL_HEADER) or view[:8] != _XERIAL_MAGIC:
        return _snappy_block(view, limit)
    parts = []
    total = 0
    position = len(_XERIAL_HEADER)
    while position < len(view):
        if len(view) - position < 4:
            raise DecompressionError("snappy: the stream ends inside a block length")
        (size,) = _INT32.unpack_from(view, position)
        position += 4
        if size == _XERIAL_MAGIC_INT:
            # Streams may be concatenated: the rest of another header follows.
            position += len(_XERIAL_HEADER) - 4
            if position > len(view):
                raise DecompressionError("snappy: the stream ends inside a header")
            continue
        if not 0 <= size <= _XERIAL_MAX_BLOCK or size > len(view) - position:
            raise DecompressionError(f"snappy: invalid block length {size}")
        part = _snappy_block(view[position : position + size], limit - total)
        total += len(part)
        parts.append(part)
        position += size
    return b"".join(parts)


def _snappy_block(block: memoryview, limit: int) -> bytes:
    try:
        announced = cramjam.snappy.decompress_raw_len(block)
        if announced > limit:
            raise _too_large(limit)
        # A block holds at most 64 output bytes for three input bytes, so a larger claim is false.
        if announced > 64 * len(block):
            raise DecompressionError(f"snappy: a block of {len(block)} bytes claims to hold {announced}")
        return bytes(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as e:
        raise DecompressionError(f"snappy: {e}") from None


# lz4

_LZ4_MAGIC = b"\x04\x22\x4d\x18"
_LZ4_BLOCK = 64 * 1024
_LZ4_HEADER = _LZ4_MAGIC + b"\x60\x40\x82"
_LZ4_STORED = 0x80000000
_LZ4_MAX_BUFFER = 16 * 1024 * 1024  # allocated before it is known how much the blocks hold
_LZ4_FAST = 9  # Kafka's default level
_LZ4_HIGHEST = 12  # liblz4's highest level; Kafka accepts up to 17
_LZ4_BLOCK_SIZES = {4: 64 * 1024, 5: 256 * 1024, 6: 1024 * 1024, 7: 4 * 1024 * 1024}
_UINT32_LE = struct.Struct("<I")


def _compress_lz4(data: Buffer, level: int) -> bytes:
    view = memoryview(data)
    parts: list[bytes | memoryview] = [_LZ4_HEADER]
    for start in range(0, len(view), _LZ4_BLOCK):
        raw = view[start : start + _LZ4_BLOCK]
        block = _lz4_block(raw, level)
        if len(block) < len(raw):
            parts += (_UINT32_LE.pack(len(block)), block)
        else:
            parts += (_UINT32_LE.pack(len(raw) | _LZ4_STORED), raw)
    parts.append(_UINT32_LE.pack(0))
    return b"".join(parts)


def _lz4_block(raw: memoryview, level: int) -> bytes:
    """As in Kafka, the default level selects the fast compressor and every other level the high-compression one."""
    mode = "default" if level == _LZ4_FAST else "high_compression"
    block: bytes = lz4.block.compress(raw, mode=mode, compression=min(level, _LZ4_HIGHEST), store_size=False)
    return block


def _decompress_usual_lz4(data: Buffer, limit: int) -> bytes | None:
    """A frame with the header that Kafka's clients write, in one call and with one copy less than block by block.

    None for any other frame, one that might exceed `limit`, and a damaged one: `_decompress_lz4` decides on those.
    """
    view = memoryview(data)
    first = position = len(_LZ4_HEADER)
    if view[:first] != _LZ4_HEADER:
        return None
    capacity, most = 0, min(limit, _LZ4_MAX_BUFFER)
    try:
        while word := _UINT32_LE.unpack_from(view, position)[0]:
            position += 4 + (word & ~_LZ4_STORED)
            capacity += _LZ4_BLOCK
            if capacity > most:
                return None
        plain: bytes
        if capacity == _LZ4_BLOCK and position - first - 4 <= _LZ4_BLOCK and view[first + 3] < 0x80:
            plain = lz4.block.decompress(view[first + 4 : position], uncompressed_size=_LZ4_BLOCK)
            return plain
        context = lz4.frame.create_decompression_context()
        plain, read, is_complete = lz4.frame.decompress_chunk(context, view[: position + 4], max_length=capacity)
    except (struct.error, RuntimeError, lz4.block.LZ4BlockError):
        return None
    return plain if is_complete and read == position + 4 else None


def _decompress_lz4(data: Buffer, limit: int, check_header: bool) -> Iterator[Buffer]:
    view = memoryview(data)
    position, block_max, block_checksums = _lz4_header(view, check_header)
    total = 0
    while True:
        if len(view) - position < 4:
            raise DecompressionError("lz4: the frame ends before its end mark")
        (word,) = _UINT32_LE.unpack_from(view, position)
        position += 4
        if word == 0:
            # Kafka's reader takes a content checksum off the stream without checking it, and looks at nothing behind.
            return
        size = word & ~_LZ4_STORED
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
            chunk = block if word & _LZ4_STORED else lz4.block.decompress(block, uncompressed_size=block_max)
        except lz4.block.LZ4BlockError as e:
            raise DecompressionError(f"lz4: {e}") from None
        total += len(chunk)
        if total > limit:
            raise _too_large(limit)
        yield chunk


def _lz4_header(view: memoryview, check: bool) -> tuple[int, int, bool]:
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
