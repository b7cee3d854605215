"""Finds what Avro's specification forbids in a payload and fastavro accepts.

It takes a negative index for one from the end, any byte for a boolean, and numbers of any length, which wrap.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.schemas.avro.tree import AvroType
from odradek.schemas.errors import RecordError

_SIZES = {"null": 0, "float": 4, "double": 8}
_MAX_EMPTY = 100_000
_CUT = "the value ends too early"
_STRING = AvroType("string")


class _FaultError(Exception):
    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.path: list[str] = []


def check_payload(number: int, root: AvroType, payload: bytes) -> None:
    """Check a payload against Avro's specification.

    Raises RecordError. A payload that nests too deeply is left to the reader.
    """
    try:
        _skip(root, payload, 0, iter(range(_MAX_EMPTY + len(payload))))
    except _FaultError as fault:
        place = f"field {'.'.join(reversed(fault.path))}: " if fault.path else ""
        raise RecordError(f"schema {number}: {place}{fault}") from None
    except (RecursionError, TypeError):  # the latter for a size that is no number
        return


def _skip(avro: AvroType, data: bytes, at: int, empty: Iterator[int]) -> int:
    """Check the value at `at`, and return the position after it.

    `empty` has an item for each record that may still take no bytes.
    """
    kind, start = avro.kind, at
    if kind == "record":
        for field in avro.fields:
            try:
                at = _skip(field.type, data, at, empty)
            except _FaultError as fault:
                fault.path.append(field.name)
                raise
        if at == start and next(empty, None) is None:
            raise _FaultError("the value has too many records without content")
        return at
    if kind in _SIZES or kind == "fixed":
        return _after(data, at, _SIZES[kind] if kind in _SIZES else avro.attributes["size"])
    if kind == "boolean":
        if _after(data, at, 1) and data[at] > 1:
            raise _FaultError(f"{data[at]} is not a boolean")
        return at + 1
    if kind in ("array", "map"):
        return _skip_blocks([_STRING, *avro.children] if kind == "map" else [*avro.children], data, at, empty)
    value, at = _long(data, at)
    if kind in ("string", "bytes"):
        if value < 0:
            raise _FaultError(f"a length is negative: {value}")
        return _after(data, at, value)
    if kind == "union":
        if not 0 <= value < len(avro.children):
            raise _FaultError(f"the union has no branch with index {value}")
        return _skip(avro.children[value], data, at, empty)
    if kind == "enum" and not 0 <= value < len(avro.attributes["symbols"]):
        raise _FaultError(f"enum {avro.name} has no symbol with index {value}")
    if kind == "int" and not -(2**31) <= value < 2**31:
        raise _FaultError(f"{value} is out of range for int")
    return at


def _skip_blocks(parts: list[AvroType], data: bytes, at: int, empty: Iterator[int]) -> int:
    while True:
        count, at = _long(data, at)
        if count == 0:
            return at
        if count < 0:
            _, at = _long(data, at)
        if abs(count) > len(data) - at:  # every item takes a byte or more
            raise _FaultError(_CUT)
        for _ in range(abs(count)):
            for part in parts:
                at = _skip(part, data, at, empty)


def _long(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while at < len(data):
        byte = data[at]
        at += 1
        if shift == 63 and byte > 1:
            raise _FaultError("a number has more than 64 bits")
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), at
        shift += 7
    raise _FaultError(_CUT)


def _after(data: bytes, at: int, size: int) -> int:
    if size > len(data) - at:
        raise _FaultError(_CUT)
    return at + size
