"""Fields whose type of number differs between a writer's message and the reader's. Protobuf's parser would cut them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from odradek.spark_jobs.schemas._shapes import FieldError

# By the numbers of `FieldDescriptorProto.Type`.
_INT64, _UINT64, _INT32, _BOOL, _UINT32, _ENUM, _SINT32, _SINT64 = 3, 4, 5, 8, 13, 14, 17, 18
_NOT_NUMBERS = {9, 10, 11, 12}
_KEPT = {
    _BOOL: {_INT32, _INT64, _UINT32, _UINT64, _ENUM},
    _INT32: {_INT64, _ENUM},
    _ENUM: {_INT32, _INT64},
    _UINT32: {_INT64, _UINT64},
    _SINT32: {_SINT64},
}
"""The types that read every value of another as it was written."""


def may_change_numbers(writer: Any, reader: Any) -> bool:
    """For two descriptors of messages."""
    seen, left = set(), [(writer, reader)]
    while left:
        if (pair := left.pop()) not in seen:
            seen.add(pair)
            for written, read in _common(*pair):
                if _is_lossy(written, read):
                    return True
                if written.message_type and read.message_type:
                    left.append((written.message_type, read.message_type))
    return False


def check_numbers(written: Any, read: Any) -> None:
    """For one payload, parsed as both messages. Raises FieldError."""
    for one, other in _common(written.DESCRIPTOR, read.DESCRIPTOR):
        if one.has_presence and not written.HasField(one.name):
            continue
        before, after = _values(written, one), _values(read, other)
        try:
            if _is_lossy(one, other) and any(before) and (before if other.is_repeated else before[-1:]) != after:
                raise ValueError(f"{before[-1]} cannot be read as the reader's type")
            if one.message_type and other.message_type:
                if _is_map(written, one) and _is_map(read, other):
                    before, after = _same_keys(before, after)
                for pair in zip(before, after, strict=False) if one.is_repeated == other.is_repeated else ():
                    check_numbers(*pair)
        except ValueError as error:
            raise FieldError(other.name, error) from None


def _common(writer: Any, reader: Any) -> Iterator[tuple[Any, Any]]:
    numbers = reader.fields_by_number
    return ((each, numbers[each.number]) for each in writer.fields if each.number in numbers)


def _is_lossy(written: Any, read: Any) -> bool:
    are_numbers = _NOT_NUMBERS.isdisjoint((written.type, read.type))
    return are_numbers and read.type != written.type and read.type not in _KEPT.get(written.type, ())


def _is_map(message: Any, field: Any) -> bool:
    return isinstance(getattr(message, field.name), Mapping)


def _values(message: Any, field: Any) -> list[Any]:
    """Those of a map are its entries, as messages."""
    found = getattr(message, field.name)
    if _is_map(message, field):
        return [found.GetEntryClass()(key=key, value=each) for key, each in found.items()]
    return list(found) if field.is_repeated else [found]


def _same_keys(before: list[Any], after: list[Any]) -> tuple[list[Any], list[Any]]:
    by_key = {each.key: each for each in after}
    if lost := [each.key for each in before if each.key not in by_key]:
        raise ValueError(f"the entry {lost[0]!r:.60} cannot be read as the reader's type")
    return before, [by_key[each.key] for each in before]
