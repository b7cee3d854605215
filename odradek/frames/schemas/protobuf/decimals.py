"""Columns for confluent.type.Decimal, whose values each carry their own scale while a Spark decimal has a fixed one.

A field that declares its scale in ``(confluent.field_meta).params`` is a decimal. Any other is the exact number as a
string, because a guessed scale would have to round or reject valid values.
"""

from __future__ import annotations

import decimal
from collections.abc import Callable
from typing import Any

import pyarrow as pa

from odradek.schemas.decimals import MAX_PRECISION, decimal_text, unscaled_decimal
from odradek.schemas.errors import RecordError
from odradek.schemas.exact import to_decimal
from odradek.schemas.protobuf.imports import DECIMAL_FILE


def is_decimal(field: Any) -> bool:
    """Whether a field has the built-in decimal type."""
    return field.message_type is not None and field.message_type.file.name == DECIMAL_FILE


def decimal_type(field: Any) -> pa.DataType:
    """The column type of a decimal field."""
    params = _params(field)
    try:
        precision, scale = int(params.get("precision", MAX_PRECISION)), int(params["scale"])
    except (KeyError, ValueError):
        return pa.string()
    return (
        pa.decimal128(precision, scale) if max(scale, 1) <= precision <= MAX_PRECISION and scale >= 0 else pa.string()
    )


def decimal_converter(field: Any) -> Callable[[Any], Any]:
    """Return the function from a Decimal message to the column's value. It raises RecordError instead of rounding."""
    column = decimal_type(field)
    if column == pa.string():
        return _as_text
    fit = to_decimal(column.precision, column.scale)

    def convert(message: Any) -> decimal.Decimal:
        number = unscaled_decimal(message.value, message.scale)
        try:
            return fit(number)
        except ValueError:
            raise RecordError(f"{field.name} is {_as_text(message)}, which does not fit {column}") from None

    return convert


def _as_text(message: Any) -> str:
    return decimal_text(message.value, message.scale)


def _params(field: Any) -> dict[str, str]:
    from google.protobuf import message_factory

    try:
        extension = field.file.pool.FindExtensionByName("confluent.field_meta")
    except KeyError:
        return {}
    # GetOptions returns a message of the default pool, which does not know the extension of this schema's pool.
    options = message_factory.GetMessageClass(extension.containing_type)
    return dict(options.FromString(field.GetOptions().SerializeToString()).Extensions[extension].params)
