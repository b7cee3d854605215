"""Avro schemas and payloads, parsed by fastavro."""

from __future__ import annotations

import io
from collections.abc import Callable, Mapping
from typing import Any

from odradek.network.inputs.limits import load_json
from odradek.reporting.plurals import counted
from odradek.schemas.avro.faults import payload_fault, reason_of
from odradek.schemas.avro.hazards import has_items_without_bytes, largest_without_bytes
from odradek.schemas.avro.tree import SCALARS
from odradek.schemas.avro.values import read_value
from odradek.schemas.errors import RecordError, UnsupportedSchemaError, missing
from odradek.schemas.registry.client import Schema

MAX_VALUES_WITHOUT_BYTES = 1_000
"""Values in one record type that is written as nothing."""

# Registries accept a field's default that does not fit its type, and no payload depends on it. fastavro rejects such a
# schema, so it parses defaults under this name.
_DEFAULT = "odradek.default"


def parse_avro(schema: Schema) -> tuple[Any, dict[str, Any]]:
    """A schema as fastavro wants it, and all named types of it. Raises UnsupportedSchemaError.

    The schema may be recursive. The caller must refuse that or limit its depth before fastavro reads with it.
    """
    try:
        from fastavro import parse_schema
    except ImportError:
        raise missing("fastavro") from None

    named: dict[str, Any] = {}
    try:
        for _, text in schema.references:
            parse_schema(_plain(load_json(text)), named_schemas=named)
        parsed = parse_schema(_plain(load_json(schema.text)), named_schemas=named)
    except Exception as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is not a valid Avro schema: {reason_of(error)}") from None
    for each in (parsed, *named.values()):
        _restore_defaults(each)
    if has_items_without_bytes(parsed, named):
        raise UnsupportedSchemaError(
            f"schema {schema.id} is not supported: it has an unbounded array of items that take no bytes"
        )
    if largest_without_bytes(parsed, named) > MAX_VALUES_WITHOUT_BYTES:
        raise UnsupportedSchemaError(
            f"schema {schema.id}: a record expands to more than {MAX_VALUES_WITHOUT_BYTES} values that take no bytes"
        )
    return parsed, named


def read_payload(number: int, parsed: Any, payload: bytes, convert: Callable[[Any], Any] | None) -> Any:
    """The one value that fills a payload of schema `number`, passed through `convert`. Raises RecordError."""
    stream = io.BytesIO(payload)
    try:
        value = read_value(stream, parsed)
        if convert is not None:
            value = convert(value)
    except Exception as error:  # whatever garbage leads to
        raise RecordError(f"schema {number}: {payload_fault(error)}") from None
    left = len(payload) - stream.tell()
    if left:
        raise RecordError(f"schema {number}: {counted(left, 'byte')} left over after the value")
    return value


def _plain(schema: Any) -> Any:
    """The schema with ``{"type": X}`` reduced to X where X is a type name or a schema: fastavro rejects that form."""
    if isinstance(schema, list):
        return [_plain(each) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    kind = schema["type"]
    if kind in ("record", "error"):
        return {**schema, "fields": [_plain_field(each) for each in schema.get("fields", ())]}
    if kind == "enum" and schema.get("default") not in schema["symbols"]:
        return {key: value for key, value in schema.items() if key != "default"}
    if kind == "array":
        return {**schema, "items": _plain(schema["items"])}
    if kind == "map":
        return {**schema, "values": _plain(schema["values"])}
    return schema if isinstance(kind, str) and kind in SCALARS else _plain(kind)


def _plain_field(field: Mapping[str, Any]) -> dict[str, Any]:
    hidden = {_DEFAULT if key == "default" else key: value for key, value in field.items()}
    return {**hidden, "type": _plain(field["type"])}


def _restore_defaults(parsed: Any) -> None:
    if isinstance(parsed, list):
        for each in parsed:
            _restore_defaults(each)
    elif isinstance(parsed, dict):
        if _DEFAULT in parsed:
            parsed["default"] = parsed.pop(_DEFAULT)
        for key in ("type", "fields", "items", "values"):
            _restore_defaults(parsed.get(key))
