"""Derives the schema for a column's type. The functions raise ValueError for a type that cannot be written.

Every field is nullable. Spark's nullability changes with a literal, a filter or a ``coalesce``, and a registry would
refuse the changed schema.

A new version must not make the reader of an earlier one silently get another value. A field therefore takes the number,
scale and unit that it has in the latest version, whatever the others say. Any other field is refused if no choice suits
all versions. A change that readers reject with an error is left to the registry's compatibility level.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pyarrow as pa

from odradek.frames.schemas.encoding.derived.avro import avro_text
from odradek.frames.schemas.encoding.derived.earlier import Earlier
from odradek.frames.schemas.encoding.derived.json_schema import json_text
from odradek.frames.schemas.encoding.derived.protobuf import next_protobuf, protobuf_text
from odradek.schemas.registry.client import AVRO, PROTOBUF, Schema


def derived_schema(format_: str, kind: pa.DataType, previous: Schema | None) -> str:
    """Return the text with the column's own types, and with Protobuf's numbers from the `previous` version.

    A job finds the version that it has registered by this text. Only that of `next_schema` may be registered.
    """
    if kind == pa.null():
        raise ValueError("it has only tombstones, and so no type; cast it, or use the subject without register=True")
    if format_ == PROTOBUF:
        return protobuf_text(kind, previous if previous and previous.kind == PROTOBUF else None)
    return next_schema(format_, kind, []).text


def next_schema(
    format_: str, kind: pa.DataType, versions: Sequence[Earlier[Schema]], *, may_widen: bool = False
) -> Schema:
    """Return one of the subject's `versions`, which are given newest first, or a schema that may follow them.

    With `may_widen`, a Protobuf integer grows to 64 bits with its column.
    """
    newest = next((each for each in versions if not each.is_deleted), None)
    versions = [replace(each, is_latest=each is newest) for each in versions if each.part.kind == format_]
    if format_ == PROTOBUF:
        return next_protobuf(kind, versions, may_widen)
    return Schema(0, format_, avro_text(kind, versions) if format_ == AVRO else json_text(kind, versions))
