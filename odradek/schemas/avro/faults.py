"""Says what is wrong with an Avro schema. fastavro's own errors often hold only a name."""

from __future__ import annotations

import json

_TYPES = frozenset({
    "null", "boolean", "int", "long", "float", "double", "bytes", "string", "record", "enum", "array", "map", "fixed",
})  # fmt: skip


def reason_of(error: Exception) -> str:
    """The text for an error that parsing a schema has raised."""
    from fastavro.schema import UnknownType

    if isinstance(error, UnknownType):
        name = str(error.name)
        lower = name.rpartition(".")[2].lower()
        if lower in _TYPES and lower != name.rpartition(".")[2]:
            return f'unknown type {name}; write "{lower}" in lower case'
        if lower in _TYPES:
            return f'unknown type {name}; write {{"type": "{lower}", ...}} as an object of its own'
        name = name if name.replace(".", "_").isidentifier() else json.dumps(name)
        return f"unknown type {name}; a named type must be defined before it is used"
    if isinstance(error, json.JSONDecodeError):
        return f"it is not valid JSON: {error}"
    if isinstance(error, KeyError):
        return f'the attribute "{error.args[0]}" is missing from a type or field'
    if isinstance(error, TypeError | AttributeError):
        return f"an attribute has the wrong JSON type, such as fields that are not a list of objects ({error})"
    return str(error)


def payload_fault(error: Exception) -> str:
    """The text for an error that reading a payload has raised."""
    return "the value ends too early" if isinstance(error, EOFError) else f"{type(error).__name__} {error}".rstrip()
