"""Refuses a column type that cannot cross from Python to Spark, before a query fails on it."""

from __future__ import annotations

import pyarrow as pa

from odradek.schemas.errors import UnsupportedSchemaError

MAX_TYPES = 200_000
MAX_DEPTH = 60
"""Arrow's streams allow 64 levels, of which the result takes some. A map counts twice."""


def check_carried(what: str, kind: pa.DataType) -> None:
    """Raise UnsupportedSchemaError for a type that is too deep, or has a repeated field name or one with NUL."""
    level = [("", kind)]
    for _ in range(MAX_DEPTH):
        for path, each in level:
            names = [field.name for field in each] if pa.types.is_struct(each) else []
            if len(set(names)) < len(names) or any("\0" in name for name in names):
                place = f"field {path}" if path else "the record"
                raise UnsupportedSchemaError(f"{what}: {place} has a repeated field name, or one with NUL")
        level = [
            (f"{path}.{field.name}".lstrip(".") if pa.types.is_struct(each) else path, field.type)
            for path, each in level
            for field in map(each.field, range(each.num_fields))
        ]
        if not level:
            return
    raise UnsupportedSchemaError(f"{what} is nested more than {MAX_DEPTH} levels deep, at {level[0][0]:.200}")
