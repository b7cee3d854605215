"""JSON schemas, compiled to validators by fastjsonschema."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.network._input_limits import load_json
from odradek.schemas.errors import UnsupportedSchemaError, missing
from odradek.schemas.json_references import bundled
from odradek.schemas.registry import Schema

ONLY_LOCAL = "only references within the schema and to its registry references are supported"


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
        raise UnsupportedSchemaError(f"schema {schema.id} is not a valid JSON schema: {error}") from None
    return found
