"""Decodes the records of a micro-batch, each by the schema that it was written with.

A single reader schema would drop the fields that it lacks, and the table's contents would depend on when each record
was read. The decoders are those of ``from_schema_registry``; here the reason for a failure stays with its record.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.schemas.registry import JSON, PROTOBUF, FolderRegistry, Registry, Schema, UnknownSchemaError
from odradek.spark_jobs.schemas.apply import ERROR, NULL, Decode, make_decoder, spark_type
from odradek.spark_jobs.schemas.decoders import MissingPackageError, UnsupportedSchemaError
from odradek.spark_jobs.schemas.framing import HEAD

DECODED = "_decoded"
_FILE_SCHEMA_ID = 0
_SCHEMA_ID = "_schema_id"


class Group(NamedTuple):
    """Records of one schema, with the columns `DECODED` and ``ERROR``. One of the two is null."""

    records: Any
    schema: str | None
    """Names the schema in messages. None if the records add no columns to the table."""


class Values(Protocol):
    """A way to decode values."""

    def groups(self, records: Any) -> Iterator[Group]:
        """The decoded records, none of which is a tombstone."""


def undecoded(records: Any, error: Any = None) -> Group:
    """Records without a decoded value: tombstones or, with an error, records that are rejected."""
    return Group(records.withColumns({DECODED: f.lit(None), ERROR: f.lit(error).cast("string")}), None)


class RawValues:
    """Values remain bytes."""

    def groups(self, records: Any) -> Iterator[Group]:
        """One group."""
        yield Group(undecoded(records).records.withColumn(DECODED, f.col("value")), "the binary value")


class JsonValues:
    """Plain JSON, validated and typed by one JSON Schema. Raises UnsupportedSchemaError."""

    def __init__(self, text: str) -> None:
        self._schema = Schema(_FILE_SCHEMA_ID, JSON, text)
        self._registry = FolderRegistry({_FILE_SCHEMA_ID: self._schema}, {}, "--json-schema")
        make_decoder(self._registry.place, self._schema, None)

    def groups(self, records: Any) -> Iterator[Group]:
        """One group."""
        header = b"\0" + _FILE_SCHEMA_ID.to_bytes(HEAD - 1)
        decoded = _decode(records, f.concat(f.lit(header), "value"), self._registry, self._schema, None)
        error = f.regexp_replace(ERROR, f"^schema {_FILE_SCHEMA_ID}: ", "")
        yield Group(decoded.withColumn(ERROR, error), "the JSON schema")


@dataclass
class RegistryValues:
    """Values in Confluent's wire format. ``message`` selects the message type of Protobuf schemas."""

    registry: Registry
    message: str | None = None

    def groups(self, records: Any) -> Iterator[Group]:
        """One group for each schema id, in ascending order. Raises RegistryError if the registry fails."""
        is_framed = (f.length("value") >= HEAD) & (f.substring("value", 1, 1) == f.lit(b"\0"))
        number = f.when(is_framed, f.conv(f.hex(f.substring("value", 2, HEAD - 1)), 16, 10).cast("long")).otherwise(-1)
        rejected: dict[int, str] = {}
        for (each,) in sorted(records.select(number.alias(_SCHEMA_ID)).distinct().collect()):
            if each < 0:
                rejected[each] = "the value does not start with a zero byte and a schema id"
                continue
            try:
                schema = self.registry.by_id(each)
                message = self.message if schema.kind == PROTOBUF else None
                decoded = _decode(records.where(number == each), f.col("value"), self.registry, schema, message)
            except MissingPackageError:
                raise
            except (UnknownSchemaError, UnsupportedSchemaError) as error:
                rejected[each] = str(error)
            else:
                yield Group(decoded, f"schema {each}")
        if rejected:
            reasons = f.create_map(*(f.lit(part) for pair in rejected.items() for part in pair))
            yield undecoded(records.where(number.isin(list(rejected))), reasons[number])


def _decode(records: Any, framed: Any, registry: Registry, schema: Schema, message: str | None) -> Any:
    kind = spark_type(make_decoder(registry.place, schema, message).arrow_type)
    result = t.StructType([*records.schema, t.StructField(DECODED, kind), t.StructField(ERROR, t.StringType())])
    work = Decode(registry, schema, message, DECODED, DECODED, NULL, None)
    return records.withColumn(DECODED, framed).mapInArrow(work, result.toNullable())
