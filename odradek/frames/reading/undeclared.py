"""Finds the properties that a JSON schema allows without declaring them, and that therefore have no column."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.json_schema.checks import no_validator
from odradek.frames.schemas.json_schema.plan import json_program
from odradek.schemas.json_schema.form import NOTHING, Node


def undeclared_finder(kind: pa.DataType) -> Callable[[Any, Int64s], str | None]:
    """Return a function from valid JSON payloads to the path of the first property that this type lacks."""
    node = _closed(kind)
    program = json_program(node, no_validator, None)

    def find(data: Any, spans: Int64s) -> str | None:
        is_left = np.ones(len(spans), np.bool_)
        for positions, _ in program.read(data, spans) if program else ():
            is_left[positions] = False
        values = (json.loads(data[start:end].tobytes()) for start, end in spans[is_left])
        return next((path for value in values for path in _paths(node, value, "")), None)

    return find


def _closed(kind: pa.DataType) -> Node:
    if pa.types.is_struct(kind):
        return {"properties": {each.name: _closed(each.type) for each in kind}, "additionalProperties": NOTHING}
    if pa.types.is_map(kind):
        return {"additionalProperties": _closed(kind.item_type)}
    return {"items": _closed(kind.value_type)} if pa.types.is_list(kind) else {}


def _paths(node: Node, value: Any, path: str) -> Iterator[str]:
    if node is NOTHING:
        yield path[1:]
    elif "items" in node:
        yield from (found for each in value or () for found in _paths(node["items"], each, path))
    elif node:
        for name, each in (value or {}).items():
            inner = node.get("properties", {}).get(name, node["additionalProperties"])
            yield from _paths(inner, each, f"{path}.{name}")
