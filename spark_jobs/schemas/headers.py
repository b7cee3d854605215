"""Removes the header that names the schema which a record was read with. Readers prefer it to the new prefix."""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as f
from pyspark.sql.types import BinaryType, StructType

from odradek.schemas.identity import HEADER_NAMES
from odradek.spark_jobs.connector.writing.columns import is_headers


def without_schema_header(frame: DataFrame, column: str, target: str, subject: str | None) -> DataFrame:
    """Prepare a frame whose `column` is about to be encoded into `target`. The other part keeps its header."""
    schema = frame.schema
    headers = next((each for each in schema if each.name.lower() == "headers" and each.name != column), None)
    part = encoded_part(schema, column, target, subject)
    if headers is None or part is None or not is_headers(headers.dataType):
        return frame
    kept = f.filter(headers.name, lambda each: ~each["key"].eqNullSafe(HEADER_NAMES[part]))
    return frame.withColumn(headers.name, kept)


def encoded_part(schema: StructType, column: str, target: str, subject: str | None) -> str | None:
    """Return "key" or "value", or None if no name tells and the frame may still have the value that was read."""
    for name in map(str.lower, (target, (subject or "").rpartition("-")[2], column)):
        if name in HEADER_NAMES:
            return name
    has_bytes = any(isinstance(each.dataType, BinaryType) and each.name.lower() != "key" for each in schema)
    return None if has_bytes else "value"
