"""The columns that the sink takes."""

from __future__ import annotations

from collections.abc import Mapping

from pyspark.sql.types import (
    ArrayType,
    BinaryType,
    DataType,
    IntegerType,
    StringType,
    StructField,
    StructType,
    TimestampType,
)

from odradek.spark_jobs.options.checks import OptionError

_TEXT_OR_BYTES = (StringType, BinaryType)


def check_rows(schema: StructType, *, has_topic: bool, has_timestamp: bool) -> None:
    """Raise OptionError, naming column and types, when rows of this schema can't be records."""
    types: dict[str, DataType] = {field.name.lower(): field.dataType for field in schema.fields}
    if not has_topic and "topic" not in types:
        raise OptionError("the topic is missing; set the option topic or add a column 'topic'")
    if "value" not in types:
        raise OptionError(f"the column 'value' is missing; the columns are {', '.join(schema.names)}")
    _check_type(types, "topic", StringType)
    _check_type(types, "key", *_TEXT_OR_BYTES)
    _check_type(types, "value", *_TEXT_OR_BYTES)
    _check_type(types, "partition", IntegerType)
    if has_timestamp:
        if "timestamp" not in types:
            raise OptionError("option includeTimestamp needs a column 'timestamp'")
        _check_type(types, "timestamp", TimestampType)
    if "headers" in types and not is_headers(types["headers"]):
        raise OptionError(
            f"the column 'headers' has type {types['headers'].simpleString()}; "
            "it must be array<struct<key:string,value:binary>>"
        )


def _check_type(types: Mapping[str, DataType], name: str, *allowed: type[DataType]) -> None:
    found = types.get(name)
    if found is not None and not isinstance(found, allowed):
        wanted = " or ".join(each.typeName() for each in allowed)
        raise OptionError(f"the column {name!r} has type {found.simpleString()}; it must be {wanted}: cast it")


def is_headers(found: DataType) -> bool:
    if not isinstance(found, ArrayType) or not isinstance(found.elementType, StructType):
        return False
    fields: list[StructField] = found.elementType.fields
    return (
        [field.name for field in fields] == ["key", "value"]
        and isinstance(fields[0].dataType, StringType)
        and isinstance(fields[1].dataType, BinaryType)
    )
