"""JSON schemas, as documents and as validators."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.network.inputs.limits import load_json
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.json_schema.references import bundled
from odradek.schemas.json_schema.translations import documents, explained
from odradek.schemas.registry.client import Schema


def parse_json_schema(schema: Schema) -> Any:
    """The schema and its references as one document. Raises UnsupportedSchemaError."""
    try:
        return bundled(load_json(schema.text), {name: load_json(text) for name, text in schema.references})
    except ValueError as error:
        raise UnsupportedSchemaError(f"schema {schema.id} is not valid JSON: {error}") from None


def validator(schema: Schema) -> Callable[[Any], Any]:
    """A function that raises ValueError for a value that the schema rejects. Raises UnsupportedSchemaError."""
    with explained(schema):
        from odradek.schemas.json_schema.validation import compiled

        return compiled(*documents(schema))
