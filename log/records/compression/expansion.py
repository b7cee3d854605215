# cython: wraparound=False, initializedcheck=False
"""Expands a payload of any codec. `expansion.pxd` types it, since a small block's framing costs more than the block."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import cramjam
import lz4.block
import zstandard

from odradek.log.errors import DecompressionError, InvalidRecordError, UnknownCompressionError
from odradek.log.records import slices
from odradek.log.records.compression.readers import (
    LZ4_BLOCK,
    LZ4_HEADER,
    MAX_PIECE,
    XERIAL_MAGIC,
    OverLimit,
    lz4_header,
    read_gzip,
    xxh32,
)
from odradek.log.records.core import Reader

if TYPE_CHECKING:
    from collections.abc import Iterator

    from odradek.log.records.batch import Buffer

QUICK_LIMIT = 1024 * 1024
"""A limit up to this marks a caller that must not be delayed, such as the event loop."""
STORED, PRODUCED, MAGIC_0 = 0, 1, 2
"""Where a payload comes from. A produced one must be readable by Java's clients, whereas a stored one is read as well
as possible. The writers of magic 0 computed the checksum of lz4's header over the wrong bytes."""
_PRODUCED, _MAGIC_0 = PRODUCED, MAGIC_0
# A quick caller gets so many pieces, and one more for each so many bytes of output.
_FREE_PIECES, _BYTES_PER_PIECE = 4, 2048

_GZIP, _SNAPPY, _LZ4, _ZSTD = 1, 2, 3, 4
_NAMES = "none", "gzip", "snappy", "lz4", "zstd"
_MAX_COPIED = 4096
"""A copy of so many bytes costs less than a view."""
_MAX_PIECE, _LZ4_BLOCK = MAX_PIECE, LZ4_BLOCK
_XERIAL_MAGIC = int.from_bytes(XERIAL_MAGIC, signed=True)
_PLAIN_LZ4 = int.from_bytes(LZ4_HEADER)
_snappy_block, _lz4_block = cramjam.snappy.decompress_raw, lz4.block.decompress
_ZSTD_MAGIC, _ZSTD_SKIPPABLE, _ZSTD_LONGEST_HEADER = 0xFD2FB528, 0x184D2A5, 18
_ZSTD_LAST, _ZSTD_TYPE, _ZSTD_ONE_BYTE = 1, 6, 2
_ZSTD_BLOCK, _ZSTD_UNKNOWN_SIZE = zstandard.BLOCKSIZE_MAX, zstandard.CONTENTSIZE_UNKNOWN
_ZSTD_MAX_KEPT = 512 * 1024
"""A context that has expanded more than this is dropped, because it keeps a copy of the output."""
_zstd_parameters, _zstd_header_size = zstandard.get_frame_parameters, zstandard.frame_header_size
_idle_contexts: list[zstandard.ZstdDecompressor] = []
"""A new one costs more than a small batch. There are as many as were in use at once. Lock-free: `pop` and `append`."""
_FAULTS = InvalidRecordError, cramjam.DecompressionError, lz4.block.LZ4BlockError, zstandard.ZstdError


class Pieces:
    """The expanded bytes of what remains for `reader`, at least one piece for each frame or block.

    Raises DecompressionError for a damaged payload, and OverLimit within one block of `limit`. `origin` is STORED,
    PRODUCED or MAGIC_0.
    """

    def __init__(self, reader: Reader, codec: int, limit: int, origin: int) -> None:
        self.open(reader, codec, limit, origin)

    def open(self, reader: Reader, codec: int, limit: int, origin: int) -> None:
        self.reader = reader
        self.start = reader.at
        self.codec = codec
        self.limit = limit
        self.origin = origin
        self.stream: Iterator[Buffer] | None = None
        self.rest: memoryview | None = None
        if codec == _GZIP:
            self.stream = read_gzip(reader.source[reader.at : reader.end], limit)
        elif codec == _ZSTD:
            self.frame: Any = None
            self.lowest_kept = limit - _ZSTD_MAX_KEPT
            try:
                self.context: Any = _idle_contexts.pop()
            except IndexError:
                self.context = zstandard.ZstdDecompressor()
        elif not _SNAPPY <= codec <= _LZ4:
            raise UnknownCompressionError(f"unknown compression codec {codec}")

    def next(self) -> Buffer | None:
        """None after the last."""
        try:
            return self._next()
        except _FAULTS as error:
            raise self._damage(error) from None

    def join(self, is_quick: bool) -> bytes | None:
        """All pieces, or None if they exceed the limit.

        A quick caller also gets None for many tiny frames or blocks, which no client sends, and tries again elsewhere.
        """
        try:
            first = self._next()
            if first is None:
                return b""
            piece = self._next()
            if piece is None:
                return first if type(first) is bytes else bytes(first)
            parts = [first]
            size = len(first)
            while piece is not None:
                parts.append(piece)
                size += len(piece)
                if is_quick and len(parts) > _FREE_PIECES + size // _BYTES_PER_PIECE:
                    return None
                self.reader.step()
                piece = self._next()
        except OverLimit:
            return None
        except _FAULTS as error:
            raise self._damage(error) from None
        if size > _MAX_PIECE:  # bytes.join releases the GIL only if all parts are of type bytes
            for index in range(len(parts)):
                parts[index] = bytes(parts[index])
                slices.let_others_run()
        return b"".join(parts)

    def _next(self) -> Buffer | None:
        if self.stream is not None:
            return next(self.stream, None)
        if self.codec == _ZSTD:
            return self._next_zstd()
        return self._next_lz4() if self.codec == _LZ4 else self._next_snappy()

    def _damage(self, error: Exception) -> DecompressionError:
        reason = "the stream ends early" if isinstance(error, InvalidRecordError) else str(error)
        return DecompressionError(f"{_NAMES[self.codec]}: {reason}")

    def _take(self, size: int) -> Buffer:
        at = self.reader.skip(size)
        if size <= _MAX_COPIED:
            return slices.copy_of(self.reader.data, at, size)
        return self.reader.source[at : at + size]

    def _spend(self, size: int) -> None:
        if size > self.limit:
            raise OverLimit
        self.limit -= size

    def _next_snappy(self) -> Buffer | None:
        """One bare block, or streams in the xerial framing: a header, and blocks behind their lengths."""
        reader = self.reader
        if self.rest is not None:
            piece, self.rest = self.rest[:_MAX_PIECE], self.rest[_MAX_PIECE:] or None
            return piece
        if reader.at == self.start:
            if reader.at == reader.end:
                raise DecompressionError("snappy: no data")
            if reader.end - reader.at < 16 or reader.fixed(8) != _XERIAL_MAGIC:
                reader.seek(self.start, reader.end)
                return self._snappy(reader.end - reader.at)
            self._end_xerial_header(True)
        if reader.at == reader.end:
            return None
        size = reader.fixed(4)
        if size != _XERIAL_MAGIC >> 32:
            return self._snappy(size)
        self._end_xerial_header(reader.fixed(4) == _XERIAL_MAGIC & 0x7FFFFFFF)
        return b""

    def _end_xerial_header(self, has_magic: bool) -> None:
        if (self.reader.fixed(8) >> 32 < 1 or not has_magic) and self.origin == _PRODUCED:
            raise DecompressionError("snappy: a stream header has an unknown magic number or version")

    def _snappy(self, size: int) -> Buffer | None:
        reader = self.reader
        start = reader.at
        announced = reader.groups(35)  # the library's function for this takes as long as a small block
        if announced >> 32 or reader.at - start > size:
            raise DecompressionError("snappy: a block has an invalid header")
        reader.seek(start, reader.end)
        block = self._take(size)
        self._spend(announced)
        if announced > 64 * size:  # a block holds at most 64 output bytes for three input bytes
            raise DecompressionError("snappy: a block claims more than it can hold")
        plain: Any = _snappy_block(block)  # a buffer
        if announced <= _MAX_PIECE:
            return plain  # type: ignore[no-any-return]
        self.rest = memoryview(plain)
        return self._next_snappy()

    def _next_lz4(self) -> Buffer | None:
        """One frame. Kafka's reader skips a content checksum unchecked, and ends at an empty stored block too."""
        reader = self.reader
        if reader.at == self.start:
            self.block_max = _LZ4_BLOCK
            self.has_checksums = self.ends_with_checksum = self.had_empty_block = False
            if (header := reader.fixed(7)) != _PLAIN_LZ4:
                reader.skip(8 if header >> 16 & 0x08 else 0)  # the content size
                layout = lz4_header(reader.bytes_at(self.start, reader.at - self.start), self.origin != _MAGIC_0)
                self.block_max, self.has_checksums, self.ends_with_checksum = layout
        word = self._little_endian(4)
        if not word:
            if self.ends_with_checksum and self.origin == _PRODUCED:
                reader.skip(4)
            return None
        size = word & 0x7FFFFFFF
        if not size:
            self.had_empty_block = True
        elif self.had_empty_block and self.origin == _PRODUCED:
            raise DecompressionError("lz4: data follows an empty block")
        if size > self.block_max:
            raise DecompressionError("lz4: invalid block length")
        piece = self._take(size)
        if self.has_checksums and self._little_endian(4) != xxh32(piece):
            raise DecompressionError("lz4: wrong block checksum")
        if word == size:  # or the block is stored as it is
            piece = _lz4_block(piece, self.block_max)  # an upper bound, which declares that no size precedes the block
        self._spend(len(piece))
        return piece

    def _next_zstd(self) -> Buffer | None:
        """The library bounds no output of a stream, so it gets only as many blocks as the limit has room for."""
        reader = self.reader
        start = reader.at
        if self.frame is None:
            if start == reader.end != self.start:
                if self.context is not None and self.limit >= self.lowest_kept:
                    _idle_contexts.append(self.context)
                self.context = None
                return None
            if not self._open_zstd_frame():
                return b""
        blocks, is_last = min(self.limit // self.block_max + 1, _MAX_PIECE // _ZSTD_BLOCK), False
        while blocks and not is_last:
            word = self._little_endian(3)
            reader.skip(1 if word & _ZSTD_TYPE == _ZSTD_ONE_BYTE else word >> 3)
            blocks, is_last = blocks - 1, word & _ZSTD_LAST != 0
        size = reader.at - start + (4 if is_last and self.has_checksums else 0)
        reader.seek(start, reader.end)
        piece: bytes = self.frame.decompress(self._take(size))
        if is_last:
            if not self.frame.eof:
                raise DecompressionError("zstd: the stream ends early")
            self.frame = None
        self._spend(len(piece))
        return piece

    def _open_zstd_frame(self) -> bool:
        """Passes a frame's header, or else the whole of a skippable frame."""
        reader = self.reader
        start = reader.at
        if (magic := self._little_endian(4)) != _ZSTD_MAGIC:
            if magic >> 4 != _ZSTD_SKIPPABLE:
                raise DecompressionError("zstd: unknown frame")
            reader.skip(self._little_endian(4))
            return False
        header = slices.copy_of(reader.data, start, min(reader.end - start, _ZSTD_LONGEST_HEADER))
        declared = _zstd_parameters(header)
        if _ZSTD_UNKNOWN_SIZE != declared.content_size > self.limit:
            raise OverLimit
        window = declared.window_size
        self.block_max = (window or 1) if window < _ZSTD_BLOCK else _ZSTD_BLOCK
        self.has_checksums = declared.has_checksum
        reader.skip(_zstd_header_size(header) - 4)
        self.frame = self.context.decompressobj()
        return True

    def _little_endian(self, size: int) -> int:
        at = self.reader.skip(size)
        word = 0
        for index in range(size):
            word = word << 8 | self.reader.data[at + size - 1 - index]
        return word


def expand(reader: Reader, codec: int, limit: int, origin: int, is_quick: bool) -> bytes | None:
    """`Pieces.join` in one call."""
    pieces = Pieces.__new__(Pieces)  # so the compiled form packs no arguments
    pieces.open(reader, codec, limit, origin)
    return pieces.join(is_quick)
