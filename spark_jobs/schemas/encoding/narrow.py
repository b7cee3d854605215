"""Finds the fields whose type in a schema holds fewer numbers or times than the column's, by writing the extremes."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.spark_jobs.schemas.encoding import values as v


def narrow_fields(write: v.Write, kind: pa.DataType) -> dict[str, str]:
    """Return the schema's type for the path of each such field."""
    values = v.Values(pa.array([_extreme(kind, sign) for sign in (1, -1)], kind), np.arange(2), {})
    write(values)
    return values.exceeded


def _extreme(kind: pa.DataType, sign: int) -> Any:
    """Return a value that needs the type's whole width. It is null for a type without one, such as a string."""
    if pa.types.is_struct(kind):
        return {each.name: _extreme(each.type, sign) for each in kind}
    if pa.types.is_map(kind):
        key = "" if v.is_text(kind.key_type) else _extreme(kind.key_type, sign)
        return [] if key is None else [(key, _extreme(kind.item_type, sign))]
    if pa.types.is_list(kind):
        return [_extreme(kind.value_type, sign)]
    if pa.types.is_integer(kind):
        return sign * (2 ** (kind.bit_width - 1) - 1)
    if pa.types.is_decimal(kind):
        return Decimal((sign < 0, (9,) * kind.precision, -kind.scale))
    if pa.types.is_floating(kind):
        return 0.1
    if pa.types.is_timestamp(kind):
        return 1
    return True if kind == pa.bool_() else None
