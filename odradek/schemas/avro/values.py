"""Steps of reading an Avro payload that the command line and Spark share."""

from __future__ import annotations

import io
from typing import Any

from odradek.schemas.avro.scalars import scalar_to_json
from odradek.schemas.avro.tree import SCALARS, AvroType
from odradek.schemas.avro.wire import is_tagged


def with_length(root: AvroType, payload: bytes) -> bytes:
    """The payload in Avro's encoding. Confluent's serializers write a top-level ``bytes`` value without its length."""
    if root.kind != "bytes":
        return payload
    import fastavro

    stream = io.BytesIO()
    fastavro.schemaless_writer(stream, "bytes", payload)
    return stream.getvalue()


def to_json(avro: AvroType, value: Any) -> Any:
    """The JSON form of a value that was read with a `ReadingSchema`. Raises ValueError."""
    kind = avro.kind
    if kind in SCALARS:
        return scalar_to_json(avro, value)
    if kind == "record":
        return {each.name: to_json(each.type, value[each.name]) for each in avro.fields}
    if kind == "array":
        return [to_json(avro.children[0], each) for each in value]
    if kind == "map":
        return {key: to_json(avro.children[0], each) for key, each in value.items()}
    if value is None:
        return None
    if not is_tagged(avro):
        return to_json(avro.members[0], value)
    tag, inner = value.popitem()
    branch = avro.children[int(tag[1:])]
    return None if branch.kind == "null" else {branch.name: to_json(branch, inner)}


def read_value(stream: io.BytesIO, parsed: Any) -> Any:
    """Read the next value with fastavro, whose errors it raises."""
    import fastavro

    start = stream.tell()
    try:
        return fastavro.schemaless_reader(stream, parsed, None)
    except RecursionError:  # from 1.15 on, the compiled reader gives up well before `depth.MAX_DEPTH`
        from fastavro._read_py import schemaless_reader

        stream.seek(start)
        return schemaless_reader(stream, parsed, None)
