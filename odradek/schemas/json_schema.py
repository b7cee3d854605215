"""JSON schemas, compiled to validators by fastjsonschema."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Any

from odradek.network._input_limits import load_json
from odradek.schemas.errors import UnsupportedSchemaError, missing
from odradek.schemas.json_references import bundled
from odradek.schemas.registry import Schema

ONLY_LOCAL = "only references within the schema and to its registry references are supported"
_TYPES = ("null", "boolean", "integer", "number", "string", "array", "object")


def parse_json_schema(schema: Schema) -> Any:
    """The schema and its references as one document. Raises UnsupportedSchemaError."""
    try:
        return bundled(load_json(schema.text), {name: load_json(text) for name, text in schema.references})
    except ValueError as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is not valid JSON: {error}") from None


def validator(schema: Schema) -> Callable[[Any], Any]:
    """A function that raises ValueError for a value that the schema rejects. Raises UnsupportedSchemaError."""
    try:
        import fastjsonschema
    except ImportError:
        raise missing("fastjsonschema") from None

    def refuse(uri: str) -> Any:
        raise UnsupportedSchemaError(f"schema {schema.id} refers to {uri}: {ONLY_LOCAL}")

    try:
        found: Callable[[Any], Any] = fastjsonschema.compile(
            parse_json_schema(schema),
            handlers=dict.fromkeys(("", "http", "https", "file", "ftp"), refuse),
            use_default=False,
        )
    except UnsupportedSchemaError:
        raise
    except Exception as error:  # also re.error for a pattern, and TypeError for a keyword of the wrong type
        raise UnsupportedSchemaError(
            f"schema {schema.id} is not a valid JSON schema: {_reason(error, schema)}"
        ) from None
    return found


def _reason(error: Exception, schema: Schema) -> str:
    """fastjsonschema names neither an unknown type nor a schema that is not an object."""
    if isinstance(error, RecursionError):
        return "it is nested too deeply"
    if isinstance(error, TypeError | AttributeError):
        return f"the schema or one of its keywords has the wrong JSON type ({error})"
    if str(error).startswith("Unknown type"):
        for name in _unknown_types(parse_json_schema(schema)):
            return f"unknown type {json.dumps(name)}; the types are {', '.join(_TYPES)}"
    return str(error)


def _unknown_types(node: Any) -> Iterator[Any]:
    if isinstance(node, dict):
        kind = node.get("type", [])
        if not isinstance(kind, dict):  # otherwise a property that is named "type"
            yield from (each for each in (kind if isinstance(kind, list) else [kind]) if each not in _TYPES)
        node = [each for key, each in node.items() if key not in ("const", "default", "enum", "examples")]
    if isinstance(node, list):
        for each in node:
            yield from _unknown_types(each)
