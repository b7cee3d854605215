"""Typed columns from and to the values of a schema registry: Avro, Protobuf and JSON Schema.

``from_schema_registry`` and ``to_schema_registry`` work on batches and streams alike, over Arrow. ``decode_column``
and ``encode_column`` are their forms as column expressions, which never analyze a DataFrame and add no metrics.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from odradek.spark_jobs.schemas.outages import OUTAGE_TIMEOUT_MS, open_for_query

if TYPE_CHECKING:
    from pyspark.sql import Column, DataFrame, Observation

    from odradek.spark_jobs.options.write import WriteOptions
    from odradek.spark_jobs.schemas.decoding import ColumnWork


METRICS = "from_schema_registry"
_WRITE_METRICS = "to_schema_registry"
_MAX_METRICS_NAME = 1000
_RESULT = "_from_schema_registry"


def from_schema_registry(
    frame: DataFrame,
    registry: str,
    *,
    subject: str | None = None,
    version: str | int = "latest",
    schema_id: int | None = None,
    message: str | None = None,
    column: str = "value",
    into: str | None = None,
    mode: str = "fail",
    dead_letter: Mapping[str, str] | None = None,
    metrics: str | Observation = METRICS,
    user: str | None = None,
    password: str | None = None,
    ca: str | None = None,
    timeout_ms: int = 10_000,
    outage_timeout_ms: int = OUTAGE_TIMEOUT_MS,
    cache_size: int = 1000,
    context: str | None = None,
    json_integers: str = "bigint",
) -> DataFrame:
    """The frame with ``column`` decoded, in its place or ``into`` another.

    ``registry`` is a URL or a folder (see docs/spark/schemas.md). The reader schema, which gives the type, is a
    ``version`` of a ``subject``, or the schema with an id; each record is read by the schema that it names, and
    becomes the reader's form. ``message`` says which of a Protobuf file. Schema ids are looked up in the registry
    context of ``subject`` (``:.eu:orders-value``), or in ``context`` (``.eu``). ``json_integers="decimal"`` reads
    JSON's integers as ``decimal(20,0)``, which also holds unsigned ones of 64 bits.

    A record that can't be decoded fails the query (``mode="fail"``), is null (``"null"``), or goes as it was to a
    topic (``"dead-letter"``), which ``dead_letter`` names in the sink's options, with the headers error, topic,
    partition and offset, and is left out. What was decoded and what was not is counted under ``metrics``: in the
    progress of a stream as ``observedMetrics``, of a batch in the Observation that is given. If the frame already has
    the default metrics, as after decoding its key, the name of the result's column is appended:
    ``from_schema_registry_value``.

    A registry that has responded before may be away for ``outage_timeout_ms``. Then the query fails, in every mode.

    Raises RegistryError, UnsupportedSchemaError, OptionError and ValueError before anything is read.
    """
    from pyspark.sql import functions as f

    from odradek.frames.schemas.decoding import asks_for_decimals, reader_schema
    from odradek.spark_jobs.connector.patches.threads import write_from_any_thread
    from odradek.spark_jobs.schemas.decoding import DEAD_LETTER, Decode
    from odradek.spark_jobs.schemas.originals import ORIGINALS, with_originals

    options = _letter_options(mode, dead_letter)
    client: dict[str, Any] = {
        "timeout_ms": timeout_ms,
        "outage_timeout_ms": outage_timeout_ms,
        "cache_size": cache_size,
    }
    found = open_for_query(registry, user=user, password=password, ca=ca, subject=subject, context=context, **client)
    reader = reader_schema(found, subject, version, schema_id)
    target = into or column
    names = _result_names(frame, column, target)
    frame = with_originals.get(frame, frame)
    # A key is cheap to carry along. A value is carried only for a caller who uses dead letters.
    is_replaced = target in frame.columns and (target == "key" or (target == "value" and mode == DEAD_LETTER))
    if is_replaced and ORIGINALS[target] not in frame.columns:
        frame = frame.withColumn(ORIGINALS[target], f.col(target))
    if mode == DEAD_LETTER:
        _check_originals(frame, column)
    part, is_decimal = column if column in ORIGINALS else None, asks_for_decimals(json_integers)
    work = Decode(found, reader, message, column, target, mode, options, part, has_decimal_integers=is_decimal)
    result, value = _counted(frame, work, work.result_type(), metrics)
    columns = [value if name == target else _named(name) for name in names]
    visible = result.select(*columns)
    if hidden := [name for name in ORIGINALS.values() if name in frame.columns and name not in names]:
        with_originals[visible] = result.select(*columns, *map(_named, hidden))
    write_from_any_thread()
    return visible


def to_schema_registry(
    frame: DataFrame,
    registry: str,
    *,
    subject: str | None = None,
    version: str | int = "latest",
    schema_id: int | None = None,
    schema: str | None = None,
    format: str | None = None,
    register: bool = False,
    message: str | None = None,
    column: str = "value",
    into: str | None = None,
    mode: str = "fail",
    dead_letter: Mapping[str, str] | None = None,
    metrics: str | Observation = _WRITE_METRICS,
    user: str | None = None,
    password: str | None = None,
    ca: str | None = None,
    timeout_ms: int = 10_000,
    outage_timeout_ms: int = OUTAGE_TIMEOUT_MS,
    cache_size: int = 1000,
    context: str | None = None,
) -> DataFrame:
    """The frame with ``column`` encoded in Confluent's wire format, in its place or ``into`` another.

    The schema is a ``version`` of a ``subject``, the one with an id, or the subject's version with the text ``schema``.
    With ``register``, this call adds the text to the subject if its compatibility level allows that; without a text,
    it derives one from the column's type. ``format`` is that of the text: ``"avro"``, ``"protobuf"`` or
    ``"json"``. The default is the subject's, and Avro for a new one. A derived field keeps the number, scale and unit
    that it has in the subject's versions. A header that names the former schema is removed from ``headers``.

    Fields match by name. Null stays null, which is a tombstone. A value that does not fit is never rounded: it fails
    the query (``mode="fail"``), becomes null too (``"null"``), or goes as JSON to a topic (``"dead-letter"``). The
    other arguments are those of `from_schema_registry`.

    Raises RegistryError, UnsupportedSchemaError (also for a type that cannot fit), OptionError and ValueError before
    anything is written.
    """
    from pyspark.sql.types import BinaryType

    from odradek.frames.schemas.encoding.choice import Choice
    from odradek.spark_jobs.connector.patches.stream_start import check_streams_at_start
    from odradek.spark_jobs.connector.patches.threads import write_from_any_thread
    from odradek.spark_jobs.schemas.encoding import Encode, column_type, warn_of_nulls
    from odradek.spark_jobs.schemas.headers import encoded_part, without_schema_header

    options, target = _letter_options(mode, dead_letter), into or column
    choice = Choice(subject, str(version), schema_id, schema, format, register, message)
    names = _result_names(frame, column, target)
    client: dict[str, Any] = {
        "timeout_ms": timeout_ms,
        "outage_timeout_ms": outage_timeout_ms,
        "cache_size": cache_size,
    }
    found = open_for_query(registry, user=user, password=password, ca=ca, subject=subject, context=context, **client)
    chosen = choice.schema(found, column_type(frame.schema[column].dataType))
    warn_of_nulls("to_schema_registry", mode, subject, encoded_part(frame.schema, column, target, subject))
    frame = without_schema_header(frame, column, target, subject)
    result, value = _counted(frame, Encode(chosen, message, column, target, mode, options), BinaryType(), metrics)
    check_streams_at_start()
    write_from_any_thread()
    return result.select(*(value if name == target else _named(name) for name in names))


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
    from odradek.frames.schemas.decoding import asks_for_decimals, reader_schema
    from odradek.spark_jobs.schemas.decoding import Decode
    from odradek.spark_jobs.schemas.outages import open_for_query

    _check_expression("decode_column", "from_schema_registry", data, mode)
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

    from odradek.frames.schemas.encoding.choice import Choice
    from odradek.spark_jobs.schemas.encoding import CheckingEncode, warn_of_nulls
    from odradek.spark_jobs.schemas.outages import open_for_query

    _check_expression("encode_column", "to_schema_registry", data, mode)
    if register and schema is None:
        raise ValueError("encode_column cannot derive a schema; pass its text as schema=, or use to_schema_registry")
    choice = Choice(subject, str(version), schema_id, schema, format, register, message)
    chosen = choice.schema(open_for_query(registry, subject=subject, **client), pa.null())
    name = "key" if (subject or "").endswith("-key") else "value"
    warn_of_nulls("encode_column", mode, subject, name)
    return _expression(CheckingEncode(chosen, message, name, name, mode, None), BinaryType(), {name: data})


def _check_expression(name: str, for_frames: str, data: object, mode: str) -> None:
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


def _letter_options(mode: str, dead_letter: Mapping[str, str] | None) -> WriteOptions | None:
    from odradek.spark_jobs.options.write import WriteOptions
    from odradek.spark_jobs.schemas.decoding import DEAD_LETTER, MODES

    if mode not in MODES:
        raise ValueError(f"mode is {mode!r}; expected one of {', '.join(MODES)}")
    if (mode == DEAD_LETTER) != (dead_letter is not None):
        raise ValueError(
            "dead_letter (the sink options) and mode='dead-letter' must be used together; set both arguments or neither"
        )
    if dead_letter is None:
        return None
    options = WriteOptions.parse(dead_letter)
    if options.topic is None:
        raise ValueError("dead_letter needs the option 'topic'")
    # These may be the options of the query's own sink. No driver would commit a letter, and it has no timestamp.
    return replace(options, effectively_once=False, include_timestamp=False)


def _result_names(frame: DataFrame, column: str, target: str) -> list[str]:
    columns = frame.columns
    names = [name for name in columns if name != target]
    if len(set(names)) != len(names) or column not in columns:
        raise ValueError(f"the DataFrame needs a column {column!r} and unique column names; it has {columns}")
    names.insert(columns.index(target) if target in columns else len(names), target)
    return names


def _counted(frame: DataFrame, work: Any, kind: Any, metrics: str | Observation) -> tuple[DataFrame, str]:
    """The rows that remain, with the results of the work and its metrics, and the name of each row's value."""
    from pyspark.sql import functions as f

    result, value, error = _converted(frame, work, kind)
    counts = map(f.expr, ("count(1) AS records", f"count({error}) AS failed"))
    result = _observed(result, metrics, work.into, *counts)
    return result if work.dead_letters is None else result.where(f"{error} IS NULL"), value


def _converted(frame: DataFrame, work: Any, kind: Any) -> tuple[DataFrame, str, str]:
    """The frame with the results of a `Decode` or `Encode`, and the names of each row's value and error.

    Only the columns that it needs cross to Python, except in Spark 4.0. Observing the result keeps Spark from moving,
    repeating or dropping the function.
    """
    from pyspark.sql.types import StructType

    from odradek.spark_jobs.connector.patches.interpreter import use_drivers_python
    from odradek.spark_jobs.schemas.decoding import ERROR, nullable
    from odradek.spark_jobs.spark_versions import HAS_ARROW_FUNCTIONS

    use_drivers_python()
    if not HAS_ARROW_FUNCTIONS:
        schema = StructType([*(each for each in frame.schema.fields if each.name != work.into), *work.results(kind)])
        return frame.mapInArrow(work, nullable(schema)), _named(work.into), ERROR
    inputs = work.inputs({each.name: each.dataType.typeName() for each in frame.schema.fields})
    result = frame.select("*", work.spark_function(inputs, kind)(*map(_named, inputs)).alias(_RESULT))
    return result, f"{_RESULT}.{_named(work.into)}", f"{_RESULT}.{ERROR}"


def _named(name: str) -> str:
    """Quote a column's name, for use in place of a Column or of SQL.

    PySpark records the caller's stack for each Column, and ``${...}`` is expanded in SQL.
    """
    return f"`{name.replace('`', '``')}`"


def _check_originals(frame: DataFrame, column: str) -> None:
    from odradek.spark_jobs.schemas.originals import letter_columns

    key, value = letter_columns(frame.columns, column)
    for name in filter(None, (key, value if column == "key" else None)):
        if (kind := frame.schema[name].dataType).typeName() not in ("binary", "string", "void"):
            raise ValueError(
                f"a dead letter is the original record, but the column {name!r} is {kind.simpleString()}; keep its "
                "bytes in that column, for example by decoding it with into="
            )


def _observed(frame: DataFrame, metrics: str | Observation, target: str, *counts: Any) -> DataFrame:
    """Observe the counts under `metrics`, extending a default name with `target` until it is free.

    Spark allows a name for metrics only once in a query, and only its analysis reveals which are taken.
    """
    from pyspark.errors import AnalysisException

    if not isinstance(metrics, str) or metrics not in (METRICS, _WRITE_METRICS):
        return frame.observe(metrics, *counts)
    name = metrics
    while True:
        try:
            observed = frame.observe(name, *counts)
            _ = observed.schema  # Spark Connect analyzes only now
            return observed
        except AnalysisException as error:
            if error.getCondition() != "DUPLICATED_METRICS_NAME" or len(name) > _MAX_METRICS_NAME:
                raise
        name = f"{name}_{target}"


__all__ = ["METRICS", "decode_column", "encode_column", "from_schema_registry", "to_schema_registry"]
