"""Finds the properties that JSON schemas allow without declaring them, and that therefore have no column."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.frames.records.columns import Int64s
from odradek.frames.schemas.json_schema.checks import no_validator
from odradek.frames.schemas.json_schema.plan import json_program
from odradek.schemas.json_schema.form import NOTHING, Node


class Undeclared:
    """Compares the payloads of one writer schema with its type, `written`, and the reader's, `kind`."""

    def __init__(self, kind: pa.DataType, written: pa.DataType) -> None:
        self.left_out: list[tuple[str, ...]] = []
        """The paths of the properties that only the writer declares."""
        self._node = self._closed(kind, written, ())
        self._program = json_program(self._node, no_validator, None)

    def find(self, data: Any, spans: Int64s) -> Iterator[tuple[int, str]]:
        """Yield the position of each valid payload with a value that neither schema declares, and that value's path."""
        is_left = np.ones(len(spans), np.bool_)
        for positions, _ in self._program.read(data, spans) if self._program else ():
            is_left[positions] = False
        for position in np.flatnonzero(is_left).tolist():
            value = json.loads(data[slice(*spans[position])].tobytes())
            if (path := next(_paths(self._node, value, ""), None)) is not None:
                yield position, path

    def _closed(self, kind: pa.DataType, written: pa.DataType, prefix: tuple[str, ...]) -> Node:
        if pa.types.is_struct(kind):
            others = {each.name: each.type for each in written} if pa.types.is_struct(written) else {}
            own = {
                each.name: self._closed(each.type, others.pop(each.name, pa.null()), (*prefix, each.name))
                for each in kind
            }
            self.left_out += [(*prefix, name) for name in others]
            own |= {name: self._closed(each, each, ()) for name, each in others.items()}
            return {"properties": own, "additionalProperties": NOTHING}
        if pa.types.is_map(kind):
            item = written.item_type if pa.types.is_map(written) else pa.null()
            return {"additionalProperties": self._closed(kind.item_type, item, (*prefix, "value"))}
        if pa.types.is_list(kind):
            item = written.value_type if pa.types.is_list(written) else pa.null()
            return {"items": self._closed(kind.value_type, item, prefix)}
        return {}


def _paths(node: Node, value: Any, path: str) -> Iterator[str]:
    if value is None:
        return
    if node is NOTHING:
        yield path[1:]
    elif "items" in node and isinstance(value, list):
        yield from (found for each in value for found in _paths(node["items"], each, path))
    elif "additionalProperties" in node and isinstance(value, dict):
        for name, each in value.items():
            inner = node.get("properties", {}).get(name, node["additionalProperties"])
            yield from _paths(inner, each, f"{path}.{name}")
