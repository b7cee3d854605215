"""Schemas with the same encoding as a writer's schema, with which fastavro handles only the bytes.

They have no logical types, which fastavro would round or reject. An enum is read as its index, which fastavro would
not check for a negative number. The top level is a record with the one field ``value``.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from typing import Any

from odradek.schemas.avro.tree import AvroType
from odradek.schemas.depth import MAX_DEPTH

MAX_FIELDS = 200_000
"""Fields of a wire schema, in which a record type counts once for each depth at which it occurs."""


def is_tagged(union: AvroType) -> bool:
    """Whether a value of the union needs to name its branch."""
    return len(union.members) > 1


class ReadingSchema:
    """Builds the schema with which fastavro reads a payload.

    A tagged union's value is read as ``{"bN": value}``, where N is the index of the branch.

    fastavro's compiled reader overflows the stack on a deeply nested value. A record type is therefore defined again
    for each depth, and below MAX_DEPTH stands an enum without symbols, which fails with an IndexError.
    """

    def __init__(self, root: AvroType) -> None:
        self._named: dict[str, Any] = {}
        self._numbers = itertools.count()
        self._known: dict[tuple[AvroType, int], Any] = {}
        self._fields = 0
        self.is_cut = False
        """Whether the schema allows values that are too deep."""
        self.parsed = self._record([("value", self._type(root, 0))])

    def _type(self, avro: AvroType, depth: int) -> Any:
        if (avro, depth) not in self._known:
            self._known[avro, depth] = self._define(avro, depth)
        return self._known[avro, depth]

    def _define(self, avro: AvroType, depth: int) -> Any:
        if avro.kind == "union":
            branches = [self._type(each, depth) for each in avro.children]
            if not is_tagged(avro):
                return branches
            return [self._record([(f"b{index}", each)])["name"] for index, each in enumerate(branches)]
        if avro.kind == "fixed":
            return self._parse("fixed", size=avro.attributes["size"])["name"]
        if avro.kind not in ("record", "array", "map"):
            return "int" if avro.kind == "enum" else avro.kind
        if depth == MAX_DEPTH:
            self.is_cut = True
            return self._parse("enum", symbols=[])["name"]
        if avro.kind == "record":
            return self._record([(each.name, self._type(each.type, depth + 1)) for each in avro.fields])["name"]
        return _collection(avro, self._type(avro.children[0], depth + 1))

    def _record(self, fields: list[tuple[str, Any]]) -> Any:
        self._fields += len(fields)
        if self._fields > MAX_FIELDS:
            raise ValueError(f"it expands to more than {MAX_FIELDS} fields")
        return self._parse("record", fields=_fields(fields))

    def _parse(self, kind: str, **attributes: Any) -> Any:
        from fastavro import parse_schema

        return parse_schema({"type": kind, "name": f"T{next(self._numbers)}", **attributes}, named_schemas=self._named)


class WritingSchema:
    """Builds the schema with which fastavro writes a payload.

    A union's value is written as ``(branch_name(branch), value)``. The caller limits the depth of values.
    """

    def __init__(self, root: AvroType) -> None:
        from fastavro import parse_schema

        self._names: dict[AvroType, str] = {}
        self.parsed = parse_schema({"type": "record", "name": "Top", "fields": _fields([("value", self._type(root))])})

    def branch_name(self, branch: AvroType) -> str:
        """The name by which fastavro selects a branch."""
        return self._names.get(branch, branch.kind)

    def _type(self, avro: AvroType) -> Any:
        if avro in self._names:
            return self._names[avro]
        if avro.kind == "union":
            return [self._type(each) for each in avro.children]
        if avro.kind in ("array", "map"):
            return _collection(avro, self._type(avro.children[0]))
        if avro.kind not in ("record", "enum", "fixed"):
            return avro.kind
        name = self._names[avro] = f"T{len(self._names)}"
        if avro.kind == "fixed":
            return {"type": "fixed", "name": name, "size": avro.attributes["size"]}
        if avro.kind == "enum":
            return {"type": "enum", "name": name, "symbols": avro.attributes["symbols"]}
        return {"type": "record", "name": name, "fields": _fields((f.name, self._type(f.type)) for f in avro.fields)}


def _fields(fields: Iterable[tuple[str, Any]]) -> list[dict[str, Any]]:
    return [{"name": name, "type": schema} for name, schema in fields]


def _collection(avro: AvroType, element: Any) -> dict[str, Any]:
    return {"type": avro.kind, "items" if avro.kind == "array" else "values": element}
