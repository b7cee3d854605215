"""The records of a batch in either direction, decompressed and parsed a piece at a time."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from odradek.broker.console.records.budget import HELD_BYTES, MIB, RECORD_BYTES, RECORD_HEADERS, give_way
from odradek.log.errors import InvalidRecordError, RecordTooLargeError
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, LOG_APPEND_TIME, LOG_OVERHEAD, Buffer, RecordBatch
from odradek.log.records.compression.codecs import DECOMPRESSION_LIMIT, Codec, codec_for, pieces_of
from odradek.log.records.compression.readers import XERIAL_MAGIC, OverLimit, read_gzip
from odradek.log.records.core import Reader, Writer
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import Record, iter_records

PIECE_BYTES = 16 * 1024
PIECE_RECORDS = 64
LEGACY_BYTES = RECORD_BYTES
"""The limit for a compressed message of the old formats, which can only be expanded whole."""
UNSTREAMED_BYTES = 32 * MIB
"""The limit for a batch whose decompressor keeps all of its output."""
_READERS = {codec: partial(pieces_of, codec) for codec in Codec} | {Codec.GZIP: partial(read_gzip, slice_bytes=1024)}
"""A slice of gzip can expand a thousandfold."""
_VARINT_BYTES = 5
_RECORD_OBJECT_BYTES = 256
_ZSTD_SINGLE_SEGMENT = 0x20
_ZSTD_WINDOW_16_MIB = 14 << 3


class Unreadable(NamedTuple):
    """A record that exceeds the limits."""

    offset: int
    timestamp: int
    reason: str
    start: Record | None = None
    """If only the headers are too many: the record with the first of them."""
    header_count: int = 0


Entry = Record | Unreadable


class _Piece(NamedTuple):
    """Consecutive records, as an uncompressed batch or already parsed."""

    last_offset: int
    size: int
    content: RecordBatch | Sequence[Entry]

    def entries(self) -> list[Entry]:
        return list(iter_records(self.content) if isinstance(self.content, RecordBatch) else self.content)


def entries_from(batch: RecordBatch | LegacyBatch, start: int) -> Iterator[Entry]:
    """The records at or after an offset, oldest first. Raises `LogError`."""
    for piece in _pieces(batch):
        if piece.last_offset >= start:
            yield from (each for each in piece.entries() if each.offset >= start)


def entries_before(batch: RecordBatch | LegacyBatch, stop: int) -> Iterator[Entry]:
    """The records before an offset, newest first. A large batch is decompressed several times. Raises `LogError`."""
    while True:
        tail: deque[_Piece] = deque()
        size, last_dropped = 0, None
        for piece in _pieces(batch):
            tail.append(piece)
            size += piece.size
            while size > HELD_BYTES and len(tail) > 1:
                size -= tail[0].size
                last_dropped = tail.popleft().last_offset
            if piece.last_offset >= stop - 1:
                break
        while tail:
            give_way()
            yield from (each for each in reversed(tail.pop().entries()) if each.offset < stop)
        if last_dropped is None:
            return
        stop = last_dropped + 1


class _Stream:
    """The decompressed bytes of a batch's records."""

    def __init__(self, batch: RecordBatch) -> None:
        codec = codec_for(batch.codec)
        self._limit = DECOMPRESSION_LIMIT if _is_streamed(codec, batch.payload) else UNSTREAMED_BYTES
        self._chunks: Iterator[Buffer] = iter(())
        self._rest = batch.payload
        if codec is not Codec.NONE and self._rest:
            self._chunks, self._rest = _READERS[codec](batch.payload, self._limit), memoryview(b"")

    def peek(self, size: int) -> bytes:
        """The next bytes; fewer only at the end."""
        while len(self._rest) < size and (chunk := self._next()) is not None:
            self._rest = memoryview(b"".join((self._rest, chunk)))
        return bytes(self._rest[:size])

    def take(self, size: int, into: bytearray | None) -> None:
        """Append the next bytes to a buffer, or skip them."""
        while True:
            part, self._rest = self._rest[:size], self._rest[size:]
            if into is not None:
                into += part
            size -= len(part)
            if not size:
                return
            if (chunk := self._next()) is None:
                raise InvalidRecordError("the data ends inside a record")
            self._rest = memoryview(chunk)

    def _next(self) -> Buffer | None:
        try:
            return next(self._chunks, None)
        except OverLimit:
            raise RecordTooLargeError(f"the batch expands to more than {self._limit // MIB} MiB") from None


def _is_streamed(codec: Codec, payload: memoryview) -> bool:
    """Whether a payload can be decompressed a piece at a time.

    A bare snappy block cannot, nor can a zstd frame with a large window.
    """
    if codec is Codec.SNAPPY:
        return payload[: len(XERIAL_MAGIC)] == XERIAL_MAGIC
    if codec is Codec.ZSTD and len(payload) > 5:
        return not payload[4] & _ZSTD_SINGLE_SEGMENT and payload[5] <= _ZSTD_WINDOW_16_MIB
    return True


def _pieces(batch: RecordBatch | LegacyBatch) -> Iterator[_Piece]:
    return _legacy_pieces(batch) if isinstance(batch, LegacyBatch) else _batch_pieces(batch)


def _legacy_pieces(batch: LegacyBatch) -> Iterator[_Piece]:
    records = batch.iter_records(LEGACY_BYTES)
    while piece := list(islice(records, PIECE_RECORDS)):
        size = sum(_RECORD_OBJECT_BYTES + len(each.key or b"") + len(each.value or b"") for each in piece)
        yield _Piece(piece[-1].offset, size, piece)
        if len(piece) == PIECE_RECORDS:
            give_way()


def _batch_pieces(batch: RecordBatch) -> Iterator[_Piece]:
    stream, total = _Stream(batch), 0
    while window := stream.peek(PIECE_BYTES):
        give_way()
        count, size, time_delta, offset_delta = _whole_records(window)
        total += count
        offset = batch.base_offset + offset_delta
        data = bytearray(batch.view[:HEADER_SIZE])
        stream.take(size, data if size <= RECORD_BYTES else None)
        if size > RECORD_BYTES:
            reason = f"it has {size:,} bytes, and the console reads at most {RECORD_BYTES // MIB} MiB"
            is_append_time = batch.timestamp_type == LOG_APPEND_TIME
            timestamp = batch.max_timestamp if is_append_time else batch.base_timestamp + time_delta
            yield _Piece(offset, 0, [Unreadable(offset, timestamp, reason)])
        elif size > PIECE_BYTES and (headers := _cut_headers(data)) > RECORD_HEADERS:
            (start,) = iter_records(_plain(data, 1))
            reason = f"it has more than {RECORD_HEADERS:,} headers"
            size = len(data) + _RECORD_OBJECT_BYTES * RECORD_HEADERS
            yield _Piece(offset, size, [Unreadable(offset, start.timestamp, reason, start, headers)])
        else:
            yield _Piece(offset, size, _plain(data, count))
    if total != batch.record_count:
        raise InvalidRecordError(f"the batch declares {batch.record_count} records and has {total}")


def _plain(data: bytearray, count: int) -> RecordBatch:
    """A batch of its original header and some of its decompressed records."""
    plain = RecordBatch(data)
    plain.batch_length, plain.record_count = len(data) - LOG_OVERHEAD, count
    plain.attributes &= ~CODEC_MASK
    return plain


def _whole_records(window: bytes) -> tuple[int, int, int, int]:
    """How many records form the next piece, its size, and the deltas of its last. The first may exceed `window`."""
    reader, count, last, end = Reader(window), 0, 0, 0
    while not count or (count < PIECE_RECORDS and end + _VARINT_BYTES <= len(window)):
        reader.seek(end, len(window))
        if (length := reader.number(32)) <= 0:
            raise InvalidRecordError(f"a record declares {length} bytes")
        if count and length > len(window) - reader.at:
            break
        count, last, end = count + 1, reader.at, reader.at + length
    reader.seek(last + 1, len(window))  # after the attributes
    return count, end, reader.number(64), reader.number(32)


def _cut_headers(single: bytearray) -> int:
    """Leave at most `RECORD_HEADERS` headers in a batch of one record, and return how many it had."""
    reader = Reader(bytes(single))
    reader.begin(HEADER_SIZE, len(single), 1)
    reader.next()
    if reader.header_count > RECORD_HEADERS:
        for _ in range(RECORD_HEADERS):
            reader.next_header()
        writer = Writer()
        writer.begin_record(reader.timestamp_delta, reader.offset_delta)
        writer.put_nullable(reader.key())
        writer.put_nullable(reader.value())
        writer.put_number(RECORD_HEADERS)
        writer.put_slice(reader.source, reader.headers_at, reader.at - reader.headers_at)
        writer.end_record()
        single[HEADER_SIZE:] = writer.view()
    return reader.header_count
