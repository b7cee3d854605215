"""Reading OTLP metrics: the protobuf message `MetricsData` of opentelemetry-proto 1.x, as clients push it.

What KIP-714 has clients send is read, gauges and sums, and histograms with bounds; other kinds are counted. Nothing is
decoded of what is skipped, and the number of points is bounded, so the cost of a hostile message is linear in its
size.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

MAX_POINTS = 10_000
"""Of one message."""
MAX_ATTRIBUTES = 64
"""Of one point together with those of its resource."""
MAX_BUCKETS = 200
"""Of one histogram."""

_VARINT, _FIXED64, _BYTES, _FIXED32 = 0, 1, 2, 5
_DOUBLE = struct.Struct("<d")
_INT64 = struct.Struct("<q")
_KINDS = (5, 7, 9, 10, 11)  # the oneof `data` of a Metric
_UINT32 = 0xFFFFFFFF
_DELTA = 1  # AggregationTemporality
_NO_VALUE = 1  # bit of DataPointFlags: a mark that the series has ended

Attributes = tuple[tuple[str, str], ...]
# Number, wire type, and the value: an int for a varint, otherwise the bytes.
_Field = tuple[int, int, Any]


class OtlpError(ValueError):
    """Bytes that are no such message."""


@dataclass(frozen=True, slots=True)
class Point:
    """One value. A counter only grows; `is_delta`: the value is what was added since the last push. `part` is `bucket`,
    `sum` or `count` for one of the values that a histogram consists of, as Prometheus has them."""

    name: str
    attributes: Attributes
    value: float
    is_counter: bool = False
    is_delta: bool = False
    part: str = ""


@dataclass(slots=True)
class Metrics:
    """The points of one push.

    `skipped` are points of kinds that are not read, or without a value, and those above the bounds.
    """

    points: list[Point] = field(default_factory=list)
    skipped: int = 0


def decode(data: bytes) -> Metrics:
    """Decode the points of a `MetricsData` message. Raises `OtlpError`."""
    found = Metrics()
    try:
        for resource_metrics in _all(data, 1):
            # Protobuf merges the occurrences of a message field, as if they were concatenated.
            resource = b"".join(_all(resource_metrics, 1))
            shared = tuple(_attributes(_all(resource, 1)))
            for scope in _all(resource_metrics, 2):
                for metric in _all(scope, 2):
                    _metric(metric, shared, found)
    except (UnicodeDecodeError, struct.error) as error:
        raise OtlpError(str(error)) from None
    return found


def _metric(message: bytes, shared: Attributes, found: Metrics) -> None:
    name = ""
    kind, merged = 0, bytearray()
    for number, wire, content in _fields(message):
        if wire != _BYTES:
            continue
        if number == 1:
            name = content.decode()
        elif number in _KINDS:
            if number != kind:  # the last member of a oneof wins
                kind, merged = number, bytearray()
            merged += content
    body = bytes(merged)
    facts = {number: content for number, wire, content in _fields(body) if wire == _VARINT}
    is_delta = facts.get(2, 0) & _UINT32 == _DELTA
    for point in _all(body, 1):
        if kind == 5:  # Gauge
            _number(point, name, shared, found, is_counter=False, is_delta=False)
        elif kind == 7:  # Sum
            _number(point, name, shared, found, is_counter=bool(facts.get(3)), is_delta=is_delta)
        elif kind == 9:  # Histogram
            _histogram(point, name, shared, found, is_delta=is_delta)
        else:
            found.skipped += 1


def _number(point: bytes, name: str, shared: Attributes, found: Metrics, *, is_counter: bool, is_delta: bool) -> None:
    value: float | None = None
    flags = 0
    own = []
    for number, wire, content in _fields(point):
        if (number, wire) == (4, _FIXED64):
            (value,) = _DOUBLE.unpack(content)
        elif (number, wire) == (6, _FIXED64):
            value = float(_INT64.unpack(content)[0])
        elif (number, wire) == (7, _BYTES):
            own.append(content)
        elif (number, wire) == (8, _VARINT):
            flags = content
    is_bounded = len(found.points) < MAX_POINTS and len(own) + len(shared) <= MAX_ATTRIBUTES
    if value is None or flags & _NO_VALUE or not is_bounded:
        found.skipped += 1
        return
    found.points.append(Point(name, (*_attributes(own), *shared), value, is_counter, is_delta))


def _histogram(point: bytes, name: str, shared: Attributes, found: Metrics, *, is_delta: bool) -> None:
    """Add a histogram's values to `found`. As in Prometheus, each bucket counts all that is not above its bound."""
    count, flags, total = 0, 0, 0.0
    counts: tuple[int, ...] = ()
    bounds: tuple[float, ...] = ()
    own = []
    for number, wire, content in _fields(point):
        if (number, wire) == (4, _FIXED64):
            count = int.from_bytes(content, "little")
        elif (number, wire) == (5, _FIXED64):
            (total,) = _DOUBLE.unpack(content)
        elif number in (6, 7) and wire in (_BYTES, _FIXED64):  # repeated numbers, packed or one at a time
            added = len(content) // 8
            if added + len(counts if number == 6 else bounds) > MAX_BUCKETS:
                found.skipped += 1
                return
            if number == 6:  # the last one has no bound
                counts += struct.unpack(f"<{added}Q", content)
            else:
                bounds += struct.unpack(f"<{added}d", content)
        elif (number, wire) == (9, _BYTES):
            own.append(content)
        elif (number, wire) == (10, _VARINT):
            flags = content
    fits = len(found.points) + len(bounds) + 3 <= MAX_POINTS and len(own) + len(shared) < MAX_ATTRIBUTES
    # Without buckets there is neither a bound nor a count; with them one count more, that of what is above all bounds.
    if flags & _NO_VALUE or not fits or len(counts) != (len(bounds) + 1 if counts or bounds else 0):
        found.skipped += 1
        return
    attributes = (*_attributes(own), *shared)
    below = 0
    values = []
    for bound, more in zip(bounds, counts, strict=False):
        below += more
        values.append(("bucket", (("le", repr(bound)), *attributes), float(below)))
    values.append(("bucket", (("le", "+Inf"), *attributes), float(count)))
    values += [("sum", attributes, total), ("count", attributes, float(count))]
    found.points += [Point(name, labels, value, True, is_delta, part) for part, labels, value in values]


def _attributes(entries: Iterable[bytes]) -> Iterator[tuple[str, str]]:
    """Of `KeyValue` entries those with a single value, as text."""
    for count, entry in enumerate(entries):
        if count == MAX_ATTRIBUTES:
            return
        key, value = "", None
        for number, wire, content in _fields(entry):
            if (number, wire) == (1, _BYTES):
                key = content.decode()
            elif (number, wire) == (2, _BYTES):
                value = _any_value(content, value)
        if key and value is not None:
            yield key, value


def _any_value(message: bytes, found: str | None) -> str | None:
    """An `AnyValue` as text, or None if it is no single value.

    `found` is the value of an earlier occurrence, which an empty one leaves as it is.
    """
    for number, wire, content in _fields(message):
        if (number, wire) == (1, _BYTES):
            found = content.decode()
        elif (number, wire) == (2, _VARINT):
            found = "true" if content else "false"
        elif (number, wire) == (3, _VARINT):
            found = str(content - (1 << 64) if content >= 1 << 63 else content)
        elif (number, wire) == (4, _FIXED64):
            found = repr(_DOUBLE.unpack(content)[0])
        elif (number, wire) in ((5, _BYTES), (6, _BYTES), (7, _BYTES), (8, _VARINT)):  # no scalar
            found = None
    return found


def _all(message: bytes, wanted: int) -> Iterator[bytes]:
    """The messages of one repeated field."""
    return (content for number, wire, content in _fields(message) if (number, wire) == (wanted, _BYTES))


def _fields(message: bytes) -> Iterator[_Field]:
    """The fields of a message. Raises `OtlpError` for one that does not end within it."""
    at, end = 0, len(message)
    while at < end:
        tag, at = _varint(message, at, end)
        wire = tag & 7
        if tag < 8:
            raise OtlpError("a protobuf field has no field number")
        if wire == _VARINT:
            value, at = _varint(message, at, end)
            yield tag >> 3, wire, value
            continue
        if wire == _BYTES:
            size, at = _varint(message, at, end)
        elif wire == _FIXED64:
            size = 8
        elif wire == _FIXED32:
            size = 4
        else:
            raise OtlpError(f"unsupported protobuf wire type {wire}")
        if size > end - at:
            raise OtlpError("a protobuf field is truncated")
        yield tag >> 3, wire, message[at : at + size]
        at += size


def _varint(data: bytes, at: int, end: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        if at >= end or shift > 63:
            raise OtlpError("a protobuf varint is truncated or too long")
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & 0xFFFFFFFFFFFFFFFF, at
        shift += 7
