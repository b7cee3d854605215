"""Refuses a record of which Protobuf's parser has given the reader other values than were written."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.schemas.protobuf.meaning import common_fields, is_displaced, is_lossy, misread_symbols, reachable_fields
from odradek.spark_jobs.schemas.shapes import FieldError


def may_change_values(writer: Any, reader: Any) -> bool:
    """For two descriptors of messages."""
    return any(
        is_lossy(*pair) or is_displaced(*pair) or misread_symbols(*pair) or pair[0].is_repeated > pair[1].is_repeated
        for pair in reachable_fields([(writer, reader)])
    )


def check_values(written: Any, read: Any) -> None:
    """For one payload, parsed as both messages. Raises FieldError."""
    for one, other in common_fields(written.DESCRIPTOR, read.DESCRIPTOR):
        if one.has_presence and not written.HasField(one.name):
            continue
        before, after = _values(written, one), _values(read, other)
        try:
            _check_field(one, other, before, after)
            if one.message_type and other.message_type:
                if _is_map(written, one) and _is_map(read, other):
                    before, after = _same_keys(before, after)
                for pair in zip(before, after, strict=False):
                    check_values(*pair)
        except ValueError as error:
            raise FieldError(other.name, error) from None


def _check_field(written: Any, read: Any, before: list[Any], after: list[Any]) -> None:
    if len(before) > 1 and not read.is_repeated:
        raise ValueError(f"it has {len(before)} values, and the reader's field holds one")
    if any(before) and is_displaced(written, read):
        raise ValueError(f"its number is that of the writer's {written.name}")
    if any(before) and is_lossy(written, read) and before != after:
        raise ValueError(f"{before[-1]!s:.60} cannot be read as the reader's type")
    if (symbols := misread_symbols(written, read)) and (misread := [symbols[n] for n in before if n in symbols]):
        raise ValueError(f"the number of {misread[0]} has another meaning in the reader's enum")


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
