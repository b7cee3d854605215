"""JSON schemas, as documents and as validators."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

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


def describes_arrays(document: Any) -> bool:
    """Whether the root, or a schema that it refers to or combines, has the type or the keywords of an array."""
    parts, followed = [document], set()
    for part in parts:
        if not isinstance(part, dict):
            continue
        if "array" in str(part.get("type")) or ("type" not in part and part.keys() & {"items", "prefixItems"}):
            return True
        parts += [each for key in ("allOf", "anyOf", "oneOf") if isinstance(part.get(key), list) for each in part[key]]
        if isinstance(pointer := part.get("$ref"), str) and pointer not in followed:
            followed.add(pointer)
            target = document
            for step in unquote(pointer).split("/")[1:]:
                target = target.get(step.replace("~1", "/").replace("~0", "~")) if isinstance(target, dict) else None
            parts.append(target)
    return False


def validator(schema: Schema) -> Callable[[Any], Any]:
    """A function that raises ValueError for a value that the schema rejects. Raises UnsupportedSchemaError."""
    with explained(schema):
        from odradek.schemas.json_schema.validation import compiled

        return compiled(*documents(schema))
