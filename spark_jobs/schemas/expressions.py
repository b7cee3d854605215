"""Decoding and encoding as column expressions. They never analyze a DataFrame, and add no metrics to a query."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from pyspark.sql import Column

    from odradek.spark_jobs.schemas.decoding import ColumnWork


def decode_column(
    data: Column | str,
    registry: str,
    *,
    subject: str | None = None,
    version: str | int = "latest",
    schema_id: int | None = None,
    message: str | None = None,
    mode: str = "fail",
    headers: Column | str | None = None,
    is_key: bool | None = None,
    json_integers: str = "bigint",
    **client: Any,
) -> Column:
    """Return the typed values of a column in Confluent's wire format. It needs Spark 4.1.

    ``mode`` is ``"fail"`` or ``"null"``. ``headers`` is the column of record headers, if one may name the schema.
    The key's header counts if ``is_key``, which is the default if ``data`` is ``"key"`` or the subject ends with
    ``-key``. ``client`` takes ``user``, ``password``, ``ca``, ``timeout_ms``, ``outage_timeout_ms``, ``cache_size``
    and ``context``. These and the other arguments, the types and the errors are those of `from_schema_registry`.
    """
    from odradek.spark_jobs.schemas.decoding import Decode, asks_for_decimals, reader_schema
    from odradek.spark_jobs.schemas.outages import open_for_query

    _check("decode_column", "from_schema_registry", data, mode)
    found = open_for_query(registry, subject=subject, **client)
    reader = reader_schema(found, subject, version, schema_id)
    if is_key is None:
        is_key = (isinstance(data, str) and data == "key") or (subject or "").endswith("-key")
    part = "key" if is_key else "value"
    work = Decode(
        found, reader, message, part, part, mode, None, part, has_decimal_integers=asks_for_decimals(json_integers)
    )
    return _expression(work, work.result_type(), {part: data} if headers is None else {part: data, "headers": headers})


def encode_column(
    data: Column | str,
    registry: str,
    *,
    subject: str | None = None,
    version: str | int = "latest",
    schema_id: int | None = None,
    schema: str | None = None,
    format: str | None = None,
    register: bool = False,
    message: str | None = None,
    mode: str = "fail",
    **client: Any,
) -> Column:
    """Return the values of a column in Confluent's wire format. It needs Spark 4.1.

    An expression does not know its type, so no schema is derived, and a type that cannot fit fails only when the query
    runs. ``mode`` and ``client`` are as in `decode_column`. The other arguments are those of `to_schema_registry`.

    With ``mode="null"``, a value that does not fit becomes a tombstone, which deletes its key in a compacted topic.
    """
    import pyarrow as pa
    from pyspark.sql.types import BinaryType

    from odradek.spark_jobs.schemas.encoding.choice import CheckingEncode, Choice
    from odradek.spark_jobs.schemas.encoding.encoder import warn_of_nulls
    from odradek.spark_jobs.schemas.outages import open_for_query

    _check("encode_column", "to_schema_registry", data, mode)
    if register and schema is None:
        raise ValueError("encode_column cannot derive a schema; pass its text as schema=, or use to_schema_registry")
    choice = Choice(subject, str(version), schema_id, schema, format, register, message)
    chosen = choice.schema(open_for_query(registry, subject=subject, **client), pa.null())
    name = "key" if (subject or "").endswith("-key") else "value"
    warn_of_nulls("encode_column", mode, subject, name)
    return _expression(CheckingEncode(chosen, message, name, name, mode, None), BinaryType(), {name: data})


def _check(name: str, for_frames: str, data: object, mode: str) -> None:
    from pyspark.sql import Column

    from odradek.spark_jobs.schemas.decoding import FAIL, NULL
    from odradek.spark_jobs.spark_versions import HAS_ARROW_FUNCTIONS

    if not HAS_ARROW_FUNCTIONS:
        raise ValueError(f"{name} needs Spark 4.1 or newer; use {for_frames}")
    if not isinstance(data, Column | str):
        raise TypeError(f"{name} takes a column or its name, not {type(data).__name__}; {for_frames} takes a DataFrame")
    if mode not in (FAIL, NULL):
        raise ValueError(f"mode is {mode!r}; expected {FAIL} or {NULL}. For dead letters, use {for_frames}")


def _expression(work: ColumnWork, kind: Any, inputs: dict[str, Column | str]) -> Column:
    from odradek.spark_jobs.connector.patches.interpreter import use_drivers_python
    from odradek.spark_jobs.connector.patches.threads import write_from_any_thread

    use_drivers_python()
    write_from_any_thread()
    result: Column = work.spark_function(list(inputs), kind)(*inputs.values())
    return result[work.into].alias(work.into)
