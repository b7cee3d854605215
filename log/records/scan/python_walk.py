"""The record walk in Python, for installations without the C module `walk`.

The leader must look at every record of a batch from a client, and in plain Python that costs about a microsecond a
record. Producers mostly send records of equal shape, so where records seem to have the same size the walk tries a
*run*: it takes the positions of all length bytes of one record and compares that column of bytes for all following
records at once, by strided slices. If the length prefix is the same in every stride then the strides are the records,
by induction; if the inner lengths are the same too then the records are well-formed like the first. A run ends where a
column differs, and the plain walk goes on from there, so both ways accept exactly the same bytes. Records of differing
sizes are looked at by columns in another way, in `uneven_walk.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from odradek.log.errors import InvalidRecordError
from odradek.log.records.scan.columns import CONTINUED, OFFSET_PERIOD, SINGLE_BYTES, count_up, extremes
from odradek.log.records.scan.uneven_walk import MIN_RECORDS, walk_uneven
from odradek.log.records.varint import decode_varint, decode_varlong

_LONE_BYTES = 8192
_MIN_RUN = 8
"""A run shorter than this costs more than walking."""
_ONE_BYTE_OFFSETS = 64
"""Offset deltas below this take one byte."""
_BACKOFF = 64
"""How many records are walked after a run that was too short before the next is tried."""
_BACKOFF_UNEVEN = 1024
"""The same after records of differing sizes could not be looked at by columns, which costs more to find out."""

Summary = tuple[int, int, bool, bool]


def summarize(data: bytes | bytearray | memoryview, count: int, start: int, end: int, /) -> Summary:
    """The record walk that `summary.py` describes."""
    if isinstance(data, memoryview):
        data = data.cast("B") if data.nbytes else b""
    if not 0 <= start <= end <= len(data):
        raise InvalidRecordError(f"the records lie outside the {len(data)} bytes of data")
    if isinstance(data, memoryview):
        # Views lack the methods that the columns use, and are slower to index.
        data, start, end = data[start:end].tobytes(), 0, end - start
    # Many records that may have one size are checked faster as a run.
    if 0 < count <= _ONE_BYTE_OFFSETS and (count < 2 * _MIN_RUN or (end - start) % count):
        try:
            if count == 1 and end - start < _LONE_BYTES and (lone := _walk_lone(bytes(data[start:end]))):
                return lone
            if (found := _walk_plain(data, count, start, end)) is not None:
                return found
        except (IndexError, InvalidRecordError):
            pass  # `_walk` names the fault
    try:
        return _walk(data, count, start, end)
    except IndexError:
        raise InvalidRecordError("the data ends inside a record") from None


@lru_cache(1024)
def _is_lone_without_key(size: int, head: bytes) -> bool:
    """Whether `size` bytes that begin with `head` and end with 0 are a lone record without a key.

    The first eight bytes tell, and they are the same for all such records of one size.
    """
    announced, position = head[0], 1
    if announced >= 0x80:
        announced, position = announced & 0x7F | head[1] << 7, 2
    if announced & 0x4000 or announced != (size - position) << 1 or head[position + 1 : position + 4] != b"\0\0\1":
        return False
    position += 4
    value = head[position]
    if value >= 0x80:
        value = value & 0x7F | head[position + 1] << 7
        position += 1
    return not value & 0x4001 and position + 2 + (value >> 1) == size


_LONE, _LONE_WITHOUT_KEY = (0, 0, True, False), (0, 0, True, True)


def _walk_lone(data: bytes) -> Summary | None:
    """The one record of a batch as nearly every producer writes it: below 8 KB, both deltas 0, no headers.

    None when it is anything else, for `_walk` to look at.
    """
    if not data[-1] and _is_lone_without_key(len(data), data[:8]):
        return _LONE_WITHOUT_KEY
    size, position = data[0], 1
    if size >= 0x80:
        size, position = size & 0x7F | data[1] << 7, 2
    # A zigzag number is twice the length; odd ones are negative.
    if size & 0x4000 or size != (len(data) - position) << 1 or data[position + 1 : position + 3] != b"\0\0":
        return None
    key = data[position + 3]
    if key == 1:
        position += 4
    elif key & 0x81:
        return None
    else:
        position += 4 + (key >> 1)
    value = data[position]
    if value >= 0x80:
        value = value & 0x7F | data[position + 1] << 7
        position += 1
    if value & 0x4001 or data[position + 1 + (value >> 1) :] != b"\0":
        return None
    return _LONE_WITHOUT_KEY if key == 1 else _LONE


def _walk(data: bytes | bytearray, count: int, position: int, end: int) -> Summary:
    if count < 0:
        raise InvalidRecordError(f"record count {count} is negative")
    index = 0
    largest, smallest = -(2**63), 2**63
    in_sequence, null_keys = True, False
    previous_size = same_size = changes = 0
    next_try = next_uneven = 0
    while index < count:
        start = position
        # The two-byte forms cover nearly all fields, so they are spelled out.
        byte = data[position]
        if byte < 0x80:
            length = (byte >> 1) ^ -(byte & 1)
            position += 1
        elif data[position + 1] < 0x80:
            length = ((byte & 0x7F) >> 1 | data[position + 1] << 6) ^ -(byte & 1)
            position += 2
        else:
            length, position = decode_varint(data, position)
        record_end = position + length
        if length < 0 or record_end > end:
            raise InvalidRecordError(f"record {index} declares {length} bytes, but only {end - position} remain")
        position += 1  # attributes, without meaning yet
        byte = data[position]
        if byte < 0x80:
            delta = (byte >> 1) ^ -(byte & 1)
            position += 1
        elif data[position + 1] < 0x80:
            delta = ((byte & 0x7F) >> 1 | data[position + 1] << 6) ^ -(byte & 1)
            position += 2
        else:
            delta, position = decode_varlong(data, position)
        if delta > largest:
            largest = delta
        if delta < smallest:
            smallest = delta
        byte = data[position]
        if byte < 0x80:
            offset_delta = (byte >> 1) ^ -(byte & 1)
            position += 1
        elif data[position + 1] < 0x80:
            offset_delta = ((byte & 0x7F) >> 1 | data[position + 1] << 6) ^ -(byte & 1)
            position += 2
        else:
            offset_delta, position = decode_varint(data, position)
        if offset_delta != index:
            in_sequence = False
        byte = data[position]
        if byte < 0x80:
            length = (byte >> 1) ^ -(byte & 1)
            position += 1
        else:
            length, position = decode_varint(data, position)
        if length < 0:
            null_keys = True
        else:
            position += length
        byte = data[position]
        if byte < 0x80:
            length = (byte >> 1) ^ -(byte & 1)
            position += 1
        elif data[position + 1] < 0x80:
            length = ((byte & 0x7F) >> 1 | data[position + 1] << 6) ^ -(byte & 1)
            position += 2
        else:
            length, position = decode_varint(data, position)
        if length > 0:
            position += length
        if data[position] == 0:
            position += 1
        else:
            position = _skip_headers(data, position, record_end)
        if position != record_end:
            raise InvalidRecordError(f"the fields of record {index} do not match its declared size")
        index += 1
        size = record_end - start
        if not previous_size and record_end < end and data[record_end] == data[start]:
            # At the start and after a run, one more record that begins with the same byte is reason enough to try.
            previous_size, same_size = size, 1
        elif size != previous_size:
            previous_size, same_size = size, 0
            changes += 1
            if changes >= 4 and index >= next_uneven and count - index >= MIN_RECORDS:
                found = walk_uneven(data, position, end, index, count - index)
                if found is None:
                    next_uneven = index + _BACKOFF_UNEVEN
                else:
                    index += found.records
                    position = found.end
                    largest = max(largest, found.max_timestamp_delta)
                    smallest = min(smallest, found.min_timestamp_delta)
                    in_sequence = in_sequence and found.offsets_in_sequence
                    null_keys = null_keys or found.null_keys
                changes = 0
            continue
        same_size += 1
        if same_size >= 2 and index >= next_try and count - index >= _MIN_RUN:
            run = _run(data, start, size, index - 1, min(count - index + 1, (end - start) // size))
            if run is None:
                next_try = index + _BACKOFF
            else:
                length, high, low, sequential = run
                index += length - 1
                position = start + length * size
                largest, smallest = max(largest, high), min(smallest, low)
                in_sequence = in_sequence and sequential
                previous_size = changes = 0
    if position != end:
        raise InvalidRecordError(f"{end - position} bytes remain after the {count} declared records")
    return (largest, smallest, in_sequence, null_keys) if count else (0, 0, True, False)


def _skip_headers(data: bytes | bytearray, position: int, end: int) -> int:
    # Nearly all counts and lengths here are one byte and not negative, which the mask 0x81 tests at once.
    count = data[position]
    if count & 0x81:
        count, position = decode_varint(data, position)
    else:
        count >>= 1
        position += 1
    if not 0 <= count <= end - position:
        raise InvalidRecordError(f"invalid header count {count} in a record")
    while count:
        count -= 1
        length = data[position]
        if length & 0x81:
            length, position = decode_varint(data, position)
            if length < 0:
                raise InvalidRecordError("a header has no key")
            position += length
        else:
            position += 1 + (length >> 1)
        length = data[position]
        if length & 0x81:
            length, position = decode_varint(data, position)
            if length > 0:
                position += length
        else:
            position += 1 + (length >> 1)
        if position > end:
            raise InvalidRecordError("a header does not fit its record")
    return position


def _walk_plain(data: bytes | bytearray, count: int, position: int, end: int) -> Summary | None:
    """A few records as producers write them: below 8 KB, in sequence, with timestamp deltas from 0 to 8191.

    None when they are anything else, for `_walk` to look at. All numbers stay in zig-zag form, twice their value.
    """
    largest, smallest, null_keys = 0, 0x4000, False
    for offset_delta in range(0, 2 * count, 2):
        length = data[position]
        if length > 0x7F:
            position += 1
            length += (data[position] << 7) - 0x80
        record_end = position + 1 + (length >> 1)
        delta = data[position + 2]
        if delta > 0x7F:
            position += 1
            delta += (data[position + 2] << 7) - 0x80
        if delta > largest:
            largest = delta
        if delta < smallest:
            smallest = delta
        if data[position + 3] != offset_delta:
            return None
        key = data[position + 4]
        if key > 0x7F:
            position += 1
            key += (data[position + 4] << 7) - 0x80
        elif key == 1:
            key, null_keys = 0, True
        position += 5 + (key >> 1)
        value = data[position]
        if value > 0x7F:
            position += 1
            value += (data[position] << 7) - 0x80
        elif value == 1:
            value = 0
        # The lowest bit marks a negative number, and the highest a third byte.
        if (length | delta | key | value) & 0x4001:
            return None
        position += 1 + (value >> 1)
        if (_skip_headers(data, position, record_end) if data[position] else position + 1) != record_end:
            return None
        position = record_end
    return (largest >> 1, smallest >> 1, True, null_keys) if position == end else None


def _run(data: bytes | bytearray, start: int, size: int, index: int, limit: int) -> tuple[int, int, int, bool] | None:
    """How many records from `start` on are shaped like the one there, which has been walked.

    (records, largest and smallest timestamp delta, whether offset deltas count up from `index`), or None when the run
    is too short or holds something that only the plain walk handles.
    """
    fixed, timestamps, offsets = _layout(data, start)
    if len(offsets) > 4:
        return None  # a fifth byte has bits that do not count
    # A run ends where the offset delta takes another byte, so nothing behind that is sliced.
    period = _ONE_BYTE_OFFSETS if index < _ONE_BYTE_OFFSETS else OFFSET_PERIOD
    limit = min(limit, period - index % period)
    stop = start + limit * size
    for position in fixed:
        column = data[position:stop:size]
        byte = SINGLE_BYTES[column[0]]
        if column != byte * limit:
            limit = len(column) - len(column.lstrip(byte))
            if limit < _MIN_RUN:
                return None
            stop = start + limit * size
    times = [data[position:stop:size] for position in timestamps]
    if not _same_width(times):
        return _shorter_run(data, start, size, index, times)
    deltas = [data[position:stop:size] for position in offsets]
    in_sequence = count_up(deltas, index)
    if not in_sequence and not _same_width(deltas):
        return _shorter_run(data, start, size, index, deltas)
    high_low = extremes(times)
    if high_low is None:
        return None
    return limit, high_low[0], high_low[1], in_sequence


def _same_width(columns: Sequence[bytes | bytearray]) -> bool:
    """Whether every row is one varint of as many bytes as there are columns."""
    return columns[-1].isascii() and (len(columns) == 1 or not b"".join(columns[:-1]).translate(None, CONTINUED))


def _shorter_run(
    data: bytes | bytearray, start: int, size: int, index: int, columns: Sequence[bytes | bytearray]
) -> tuple[int, int, int, bool] | None:
    limit = 0
    for row in zip(*columns, strict=True):
        if row[-1] >= 0x80 or any(byte < 0x80 for byte in row[:-1]):
            break
        limit += 1
    return _run(data, start, size, index, limit) if _MIN_RUN <= limit < len(columns[0]) else None


def _layout(data: bytes | bytearray, start: int) -> tuple[list[int], range, range]:
    """Positions in `data` of all bytes of lengths and counts; of the timestamp and of the offset delta."""
    position = start
    fixed = [start]
    while data[position] >= 0x80:
        position += 1
        fixed.append(position)
    position = timestamp = position + 2  # behind the attributes
    while data[position] >= 0x80:
        position += 1
    position = offset = position + 1
    while data[position] >= 0x80:
        position += 1
    position += 1
    timestamps, offsets = range(timestamp, offset), range(offset, position)
    position = _skip(data, _skip(data, position, fixed), fixed)  # key and value
    if data[position] == 0:  # headers
        fixed.append(position)
        return fixed, timestamps, offsets
    count, behind = decode_varint(data, position)
    fixed.extend(range(position, behind))
    for _ in range(2 * count):
        behind = _skip(data, behind, fixed)
    return fixed, timestamps, offsets


def _skip(data: bytes | bytearray, position: int, fixed: list[int]) -> int:
    """The position behind a length and as many bytes; `fixed` gets the positions of the length's bytes."""
    byte = data[position]
    if byte < 0x80:
        fixed.append(position)
        return position + 1 + (byte >> 1) if not byte & 1 else position + 1
    if data[position + 1] < 0x80 and not byte & 1:
        fixed += position, position + 1
        return position + 2 + ((byte & 0x7F) >> 1 | data[position + 1] << 6)
    length, behind = decode_varint(data, position)
    fixed.extend(range(position, behind))
    return behind + length if length > 0 else behind
