"""A description of decoded values that is the same for all three formats. Tables derive their columns from it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import pyarrow as pa

SCALAR, RECORD, ARRAY, MAP = "scalar", "record", "array", "map"
JSON_TEXT = "json"
"""The kind of a value that the decoder has already written as JSON, because Spark has no type for it."""
AS_TEXT = "odradek.as-text"
"""The attribute of an Avro record type whose values are of that kind."""
TIMESTAMP = pa.timestamp("us", tz="UTC")


@dataclass(frozen=True, eq=False)
class Branch:
    """One type that a value can have."""

    kind: str
    type: pa.DataType | None = None
    """The type of a scalar, or of a map's keys. A JSON timestamp is still its text."""
    name: str = ""
    """The name by which an Avro union knows the branch."""
    aliases: tuple[str, ...] = ()
    unit: str = ""
    """The logical type of a scalar, if `type` does not express it."""
    fields: Mapping[str, Shape] = field(default_factory=dict)
    item: Shape | None = None
    """The elements of an array, or the values of a map or JSON object."""


@dataclass(eq=False)
class Shape:
    """The types that a value other than null can have."""

    branches: tuple[Branch, ...]
    choose: Callable[[Any], tuple[int, Any]] | None = None
    """From a value to the index of its branch and the branch's value; raises ValueError. None if nothing is to do."""
    is_union: bool = False
    """Whether it is an Avro union, in which a record's name is part of its meaning."""
    is_json: bool = False
    """Whether the values are parsed JSON."""
    is_untyped: bool = False
    """Whether a new column stores the values as JSON text."""
    default: Any = None
    """The value of a JSON property that an object lacks."""


class FieldError(ValueError):
    """A failure in one field of a value. `cause` may be the FieldError of a field within it."""

    def __init__(self, name: str, cause: Exception | str) -> None:
        self.path: str = f"{name}.{cause.path}" if isinstance(cause, FieldError) else name
        self.reason: str = cause.reason if isinstance(cause, FieldError) else str(cause)
        super().__init__(f"field {self.path}: {self.reason}")


def arrow_failure(value: Any, kind: pa.DataType) -> str | FieldError | None:
    """Why Arrow does not take a Python value as this type, with the field; None if it does."""
    try:
        pa.array([value], kind)
    except (pa.ArrowException, TypeError, ValueError, OverflowError) as error:
        if pa.types.is_struct(kind) and isinstance(value, dict):
            found = ((each.name, arrow_failure(value.get(each.name), each.type)) for each in kind)
            return next((FieldError(name, reason) for name, reason in found if reason), str(error))
        if pa.types.is_map(kind) and isinstance(value, dict | list):
            return next(filter(None, (arrow_failure(v, kind.item_type) for v in dict(value).values())), str(error))
        if pa.types.is_list(kind) and isinstance(value, list):
            return next(filter(None, (arrow_failure(each, kind.value_type) for each in value)), str(error))
        return f"the value does not fit the type {kind}: {error}"
    return None
