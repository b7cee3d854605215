"""From a parsed JSON object or array to the value of its column. A reader raises ValueError."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pyarrow as pa

from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import FieldError

Reader = Callable[[Any], Any]


@dataclass(frozen=True, slots=True)
class RecordReader:
    fields: list[tuple[str, pa.DataType, Reader, Any]]
    """Each has a name, a type, a reader and a default."""

    def __call__(self, value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, dict):
            raise ValueError(f"{as_text(value)} is not an object")
        found = {}
        for name, _, read, default in self.fields:
            try:
                found[name] = read(value.get(name, default))
            except (ValueError, OverflowError) as error:
                raise FieldError(name, error) from None
        return found


@dataclass(frozen=True, slots=True)
class ArrayReader:
    item: Reader

    def __call__(self, value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, list):
            raise ValueError(f"{as_text(value)} is not an array")
        return [self.item(each) for each in value]


@dataclass(frozen=True, slots=True)
class MapReader:
    item: Reader

    def __call__(self, value: Any) -> Any:
        if value is None:
            return None
        if not isinstance(value, dict):
            raise ValueError(f"{as_text(value)} is not an object")
        return [(key, self.item(each)) for key, each in value.items()]
