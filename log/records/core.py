# cython: wraparound=False, initializedcheck=False
"""The one reader and the one writer of records. Cython compiles this file with the types of `core.pxd`.

A record is its length, attributes (one unused byte), timestamp delta, offset delta, key, value, header count and
headers. Its numbers are zigzag varints. A field is a length and as many bytes; a negative length means null.

The compiled form must do what the source does. So no number leaves the range of its C type, a length is compared with
the space that remains before it is added to a position, and no index is negative. Buffers are contiguous and hold
unsigned bytes: pass others through `memoryview(...).cast("B")`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.log.errors import InvalidRecordError
from odradek.log.records import slices

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from odradek.log.records.batch import Buffer

_MIN_INT64, _MAX_INT64 = -(2**63), 2**63 - 1
_STEPS_IN_SLICE = 16384
"""So many records or headers take less than a millisecond in the compiled form."""


class Reader:
    """Reads numbers, fields and records in `data` from `at` on. Whatever would pass `end` raises InvalidRecordError.

    Records are checked one by one, without making objects. After `begin`, each `next` sets the deltas, `key_at`,
    `key_size`, `value_at`, `value_size`, `headers_at` and `header_count`. The size of null is -1. The record lies
    between `record_at` and `record_end`, and its key, value and headers begin at `fields_at`. `index` counts from 0.
    """

    def __init__(self, data: Buffer, room: int = 0) -> None:
        """A reader copies a buffer of fewer than `room` bytes to one of its own, because a new typed view takes 180 ns.

        The attribute `data` is then longer than the buffer.
        """
        self.room_size = room
        self.is_in_room = False
        if room:
            self.room = bytearray(room)
        self.steps = 0
        self.meter: Callable[[int], object] | None = None
        """Is told how many records or headers are about to be read, and may refuse that by raising an error."""
        self.open(data)

    def open(self, data: Buffer) -> None:
        """Turns to the whole of another buffer."""
        self.source = data
        self.at = 0
        if self.room_size and len(data) < self.room_size:
            self.end = slices.copy_all(self.room, data)
            if not self.is_in_room:
                self.data: Buffer = self.room
                self.is_in_room = True
        else:
            self.data = data
            self.is_in_room = False
            self.end = len(self.data)

    def seek(self, start: int, end: int) -> None:
        if not 0 <= start <= end <= len(self.data):
            raise InvalidRecordError(f"the records lie outside the {len(self.data)} bytes of data")
        self.at = start
        self.end = end

    def step(self) -> None:
        """Counts one turn of a loop, and lets other threads run after each slice of them."""
        self.steps += 1
        if self.steps >= _STEPS_IN_SLICE:
            self.steps = 0
            slices.let_others_run()

    def skip(self, size: int) -> int:
        """Passes so many bytes, and returns the position of the first."""
        at = self.at
        if not 0 <= size <= self.end - at:
            raise InvalidRecordError("a field does not fit its record")
        self.at = at + size
        return at

    def fixed(self, size: int) -> int:
        """A signed big-endian number of 1 to 8 bytes."""
        at = self.skip(size)
        return slices.fixed(self.data, at, size)

    def groups(self, bits: int) -> int:
        """An unsigned number in groups of seven bits, low group first. As in Kafka, bits beyond `bits` are dropped."""
        at = self.at
        value = 0
        shift = 0
        while at < self.end and shift < bits:
            byte = self.data[at]
            at += 1
            value |= (byte & (0x7F if bits - shift >= 7 else (1 << (bits - shift)) - 1)) << shift
            if byte < 0x80:
                self.at = at
                return value
            shift += 7
        raise InvalidRecordError("a varint is cut off or too long")

    def number(self, bits: int) -> int:
        """A zigzag number of 32 or 64 bits."""
        at = self.at
        if at < self.end and (value := self.data[at]) < 0x80:
            self.at = at + 1
        elif at + 1 < self.end and (high := self.data[at + 1]) < 0x80:
            value = self.data[at] & 0x7F | high << 7
            self.at = at + 2
        else:
            value = self.groups(bits)
        half = value >> 1
        return ~half if value & 1 else half

    def field(self) -> int:
        """Passes a field, which then ends at `at`. Returns its size, or -1 for null."""
        size = self.number(32)
        if size < 0:
            return -1
        self.skip(size)
        return size

    def bytes_at(self, at: int, size: int) -> bytes | None:
        """A copy of any part of the buffer, or None for a negative size."""
        if size < 0:
            return None
        if at < 0 or size > len(self.data) - at:
            raise InvalidRecordError(f"a field of {size} bytes lies outside the data")
        return slices.copy_of(self.data, at, size)

    def begin(self, start: int, end: int, count: int) -> None:
        """Turns to `count` records, which must fill the buffer from `start` to `end` exactly."""
        self.seek(start, end)
        if count < 0:
            raise InvalidRecordError(f"record count {count} is negative")
        if self.meter is not None:
            self.meter(count)
        self.record_end = start
        self.records_end = end
        self.count = count
        self.index = -1
        self.step()

    def next(self) -> bool:
        """Reads a record, or returns False after the last. Raises InvalidRecordError."""
        self.at = self.record_at = self.record_end
        self.end = self.records_end
        if self.index + 1 >= self.count:
            if self.at != self.end:
                raise InvalidRecordError(f"{self.end - self.at} bytes remain after the {self.count} declared records")
            return False
        self.index += 1
        size = self.number(32)
        if not 0 < size <= self.end - self.at:
            raise InvalidRecordError(f"record {self.index} declares {size} bytes, and {self.end - self.at} remain")
        self.end = self.record_end = self.at + size
        self.at += 1
        self.timestamp_delta = self.number(64)
        self.offset_delta = self.number(32)
        self.fields_at = self.at
        self.key_size = size = self.field()
        self.key_at = self.at - size if size > 0 else self.at
        self.value_size = size = self.field()
        self.value_at = self.at - size if size > 0 else self.at
        self.header_count = self.number(32)
        self.headers_at = self.at
        if self.header_count:
            self._check_headers()
        if self.at != self.end:
            raise InvalidRecordError(f"the fields of record {self.index} do not match its declared size")
        self.at = self.headers_at
        self.step()
        return True

    def _check_headers(self) -> None:
        if not 0 <= self.header_count <= self.end - self.at:
            raise InvalidRecordError(f"invalid header count {self.header_count} in a record")
        if self.meter is not None:
            self.meter(self.header_count)
        for _ in range(self.header_count):
            self.next_header()

    def next_header(self) -> None:
        """Sets `name_at`, `name_size`, `content_at` and `content_size`. Call it up to `header_count` times."""
        self.name_size = size = self.field()
        if size < 0:
            raise InvalidRecordError("a header has no key")
        self.name_at = self.at - size
        self.content_size = size = self.field()
        self.content_at = self.at - size if size > 0 else self.at
        self.step()

    def key(self) -> bytes | None:
        return self.bytes_at(self.key_at, self.key_size)

    def value(self) -> bytes | None:
        return self.bytes_at(self.value_at, self.value_size)

    def headers(self) -> tuple[tuple[str, bytes | None], ...]:
        self.at = self.headers_at
        headers = []
        for _ in range(self.header_count):
            self.next_header()
            name = self.bytes_at(self.name_at, self.name_size) or b""
            headers.append((name.decode("utf-8", "replace"), self.bytes_at(self.content_at, self.content_size)))
        return tuple(headers)


class Writer:
    """Writes numbers, fields and records. The content is `buffer[:size]`; growth replaces `buffer`.

    A record is `begin_record`, the key, the value, the header count, two fields for each header, and `end_record`. For
    a whole batch, `reserve` its header first, and fill that in with `batch.write_header` at the end.
    """

    def __init__(self, room: int | memoryview = 256) -> None:
        """`room` is the size of the first buffer, or that buffer itself, which spares clearing a large one."""
        self.buffer = room if isinstance(room, memoryview) else bytearray(room)
        self.data = self.buffer
        self.size = 0
        self.body_at = 0
        self.length_size = 1

    def reserve(self, size: int) -> int:
        """Adds so many bytes of any content, and returns the position of the first."""
        at = self.size
        if not 0 <= size <= len(self.data) - at:
            self._grow(size)
        self.size = at + size
        return at

    def _grow(self, size: int) -> None:
        if size < 0:
            raise ValueError(f"the size {size} is negative")
        self.buffer = bytearray().join((self.buffer, bytes(max(size, len(self.data)))))
        self.data = self.buffer

    def put_byte(self, byte: int) -> None:
        at = self.reserve(1)
        self.data[at] = byte & 0xFF

    def put_fixed(self, value: int, size: int) -> None:
        """The low `size` bytes of a signed number, big-endian."""
        at = self.reserve(size)
        for index in range(at + size - 1, at - 1, -1):
            self.data[index] = value & 0xFF
            value >>= 8

    def put_groups(self, value: int) -> None:
        """An unsigned number in groups of seven bits."""
        while value > 0x7F:
            self.put_byte(value & 0x7F | 0x80)
            value >>= 7
        self.put_byte(value)

    def put_number(self, value: int) -> None:
        """A zigzag number of up to 64 bits."""
        half = ~value if value < 0 else value
        self.put_groups(half << 1 | 1 if value < 0 else half << 1)

    def put_slice(self, source: Buffer, at: int, size: int) -> None:
        if at < 0 or not 0 <= size <= len(source) - at:
            raise ValueError(f"{size} bytes at position {at} lie outside their buffer")
        if size:
            to = self.reserve(size)
            slices.copy(self.data, to, source, at, size)

    def put(self, source: Buffer) -> None:
        self.put_slice(source, 0, len(source))

    def view(self) -> memoryview:
        """The content without a copy. It stays as it is until `size` is reduced."""
        return memoryview(self.buffer)[: self.size]

    def take(self) -> bytes:
        """Returns the content and empties the buffer."""
        if not 0 <= self.size <= len(self.data):
            raise ValueError(f"the size {self.size} lies outside the buffer")
        size, self.size = self.size, 0
        return slices.copy_of(self.data, 0, size)

    def begin_record(self, timestamp_delta: int, offset_delta: int) -> None:
        self.reserve(self.length_size)  # most lengths take as many bytes as the one before
        self.body_at = self.size
        self.put_byte(0)
        self.put_number(timestamp_delta)
        self.put_number(offset_delta)

    def put_field(self, source: Buffer, at: int, size: int) -> None:
        """A field from a part of a buffer, or null for a negative size."""
        if size < 0:
            self.put_number(-1)
        else:
            self.put_number(size)
            self.put_slice(source, at, size)

    def put_nullable(self, content: Buffer | None) -> None:
        """A field from a whole buffer."""
        if content is None:
            self.put_number(-1)
        elif type(content) is bytes:  # which spares the compiled form a typed view of it
            size = len(content)
            self.put_number(size)
            to = self.reserve(size)
            slices.copy_bytes(self.data, to, content)
        else:
            self.put_field(content, 0, len(content))

    def end_record(self) -> None:
        size = self.size - self.body_at
        if not 0 < size <= 0x7FFFFFFF:
            raise ValueError(f"a record cannot have {size} bytes")
        record_at = self.body_at - self.length_size
        self.length_size = number_size(size)
        to = record_at + self.length_size
        if to != self.body_at:
            self.reserve(self.length_size)
            slices.copy(self.data, to, self.data, self.body_at, size)
        self.size = record_at
        self.put_number(size)
        self.size = to + size

    def put_record(
        self,
        timestamp_delta: int,
        offset_delta: int,
        key: Buffer | None,
        value: Buffer | None,
        headers: Sequence[tuple[str, Buffer | None]],
    ) -> None:
        """A whole record from objects. If one of them is refused, nothing is written."""
        if not _MIN_INT64 <= timestamp_delta <= _MAX_INT64:
            raise ValueError(f"{timestamp_delta} does not fit a 64-bit varint")
        size = self.size
        try:
            self.begin_record(timestamp_delta, offset_delta)
            self.put_nullable(key)
            self.put_nullable(value)
            self.put_number(len(headers))
            for name, content in headers:
                self.put_nullable(name.encode())
                self.put_nullable(content)
            self.end_record()
        except BaseException:
            self.size = size
            raise

    def copy_record(self, reader: Reader, timestamp_delta: int, offset_delta: int) -> None:
        """The reader's current record, with other deltas."""
        self.begin_record(timestamp_delta, offset_delta)
        self.put_slice(reader.data, reader.fields_at, reader.record_end - reader.fields_at)
        self.end_record()


def number_size(value: int) -> int:
    """The bytes that `Writer.put_number` takes."""
    rest = (~value if value < 0 else value) >> 6
    size = 1
    while rest:
        rest >>= 7
        size += 1
    return size
