"""Changes of a Protobuf field under which the parser gives another value, and no error.

The functions take the writer's and the reader's descriptors. The registry refuses such a version, and Spark the records
that it affects.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

# By the numbers of `FieldDescriptorProto.Type`.
_INT64, _UINT64, _INT32, _BOOL, _UINT32, _ENUM, _SINT32, _SINT64 = 3, 4, 5, 8, 13, 14, 17, 18
_STRING, _GROUP, _MESSAGE, _BYTES = 9, 10, 11, 12
_NOT_NUMBERS = {_STRING, _GROUP, _MESSAGE, _BYTES}
_KEPT = {
    _BOOL: {_INT32, _INT64, _UINT32, _UINT64, _ENUM},
    _INT32: {_INT64, _ENUM},
    _ENUM: {_INT32, _INT64},
    _UINT32: {_INT64, _UINT64},
    _SINT32: {_SINT64},
    _STRING: {_BYTES},
    _MESSAGE: {_BYTES},
    _BYTES: {_STRING, _MESSAGE},
}
"""The types that read every value of another as it was written, or fail."""


def common_fields(writer: Any, reader: Any) -> Iterator[tuple[Any, Any]]:
    """The fields of two messages that have the same number."""
    numbers = reader.fields_by_number
    return ((each, numbers[each.number]) for each in writer.fields if each.number in numbers)


def reachable_fields(messages: Iterable[tuple[Any, Any]]) -> Iterator[tuple[Any, Any]]:
    """The common fields of these pairs of messages, and of all messages that they lead to."""
    pairs = list(messages)
    seen = set(pairs)
    for pair in pairs:
        for written, read in common_fields(*pair):
            yield written, read
            if all(inner := (written.message_type, read.message_type)) and inner not in seen:
                seen.add(inner)
                pairs.append(inner)


def is_lossy(written: Any, read: Any) -> bool:
    """Whether the reader's type cuts, wraps or skips some values. A number that is used again under another name and
    for another kind of value is a new field."""
    is_same_field = written.name == read.name or _NOT_NUMBERS.isdisjoint((written.type, read.type))
    return is_same_field and read.type != written.type and read.type not in _KEPT.get(written.type, ())


def is_displaced(written: Any, read: Any) -> bool:
    """Whether the values land in another field, as one of the two names has a second number in the other schema."""
    return written.name != read.name and (
        written.name in read.containing_type.fields_by_name or read.name in written.containing_type.fields_by_name
    )


def misread_symbols(written: Any, read: Any) -> dict[int, str]:
    """The values of an enum that the reader takes for others, by number. Renaming a value changes no meaning."""
    theirs, ours = written.enum_type, read.enum_type
    if theirs is None or ours is None:
        return {}
    # A field that has left an enum which still exists has not just been given new names.
    is_replaced = theirs.full_name != ours.full_name and _has_enum(read.file.pool, theirs.full_name)
    found = {}
    for value in theirs.values:
        taken, namesake = ours.values_by_number.get(value.number), ours.values_by_name.get(value.name)
        if namesake is not None:
            is_misread = namesake.number != value.number
        elif taken is None:
            is_misread = ours.is_closed  # the parser then gives the field's default
        else:
            earlier = theirs.values_by_name.get(taken.name)
            is_misread = is_replaced if earlier is None else earlier.number != value.number
        if is_misread:
            found[value.number] = value.name
    return found


def _has_enum(pool: Any, name: str) -> bool:
    try:
        pool.FindEnumTypeByName(name)
    except KeyError:
        return False
    return True
