"""Translates a registered JSON schema once in a process, and leaves compiling to the first value that needs it."""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from odradek.network.inputs.limits import load_json
from odradek.schemas.errors import UnsupportedSchemaError, missing
from odradek.schemas.registry.client import Schema

if TYPE_CHECKING:
    from odradek.schemas.json_schema.form import Node

Validate = Callable[[Any], Any]


@functools.lru_cache(maxsize=256)
def translation(schema: Schema) -> tuple[Node, Callable[[Node], Validate]]:
    """Return the translated schema and a function that compiles any part of it. Both raise UnsupportedSchemaError."""
    with explained(schema):
        from odradek.schemas.json_schema.validation import translated

        root, compile_part = translated(*documents(schema))
    return root, explained(schema)(compile_part)


@functools.lru_cache(maxsize=256)
def kept_validator(schema: Schema) -> Validate:
    """Compile the whole `translation`. Raises UnsupportedSchemaError."""
    root, compile_part = translation(schema)
    return compile_part(root)


def documents(schema: Schema) -> tuple[Any, list[tuple[str, Any]]]:
    return load_json(schema.text), [(name, load_json(text)) for name, text in schema.references]


@contextlib.contextmanager
def explained(schema: Schema) -> Iterator[None]:
    """Raise UnsupportedSchemaError for any failure to translate or compile the schema."""
    try:
        yield
    except ImportError as error:
        raise missing(str(error.name)) from None
    except RecursionError:
        reason = "it is nested too deeply"
    except re.error as error:
        reason = f"the pattern {error.pattern!r} cannot be used: {error}"
    except Exception as error:  # besides ValueError, whatever the generated code fails with
        reason = str(error).replace("the schema is not a valid JSON schema ", "")
    else:
        return
    raise UnsupportedSchemaError(f"schema {schema.id} is not a valid JSON schema: {reason}") from None
