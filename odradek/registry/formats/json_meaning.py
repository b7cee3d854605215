"""A JSON value shows its own type and scale, except that encoded bytes look like any other string."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator

from odradek.registry.formats.json_rules import pointer_step
from odradek.registry.formats.json_schema import JsonSchema
from odradek.registry.formats.json_values import branches
from odradek.registry.formats.values import Reason
from odradek.schemas.json_schema.form import Node


def changes(reader: JsonSchema, writer: JsonSchema) -> Iterator[Reason]:
    """The places where both have strings, but no `contentEncoding` in common."""
    if not reader.encodings and not writer.encodings:
        return
    pending, seen = deque([("#", [reader.root], [writer.root])]), set()
    while pending:
        place, reading, writing = pending.popleft()
        read, written = _applied(reading), _applied(writing)
        if (pair := (frozenset(map(id, read)), frozenset(map(id, written)))) in seen:
            continue
        seen.add(pair)
        ours, theirs = _encodings(reader, read), _encodings(writer, written)
        if ours and theirs and ours.isdisjoint(theirs):
            text = f"the reader would take the writer's {min(theirs)} for {min(ours)}"
            yield Reason("CONTENT_ENCODING_CHANGED", place, text)
        inner = _members(written)
        pending += [(place + step, nodes, inner[step]) for step, nodes in _members(read).items() if step in inner]


def _applied(nodes: list[Node]) -> list[Node]:
    """The schemas that may apply to the same value."""
    found: dict[int, Node] = {}
    pending = list(nodes)
    for node in pending:
        if id(node) not in found:
            found[id(node)] = node
            pending += [
                *node.get("allOf", ()),
                *branches(node),
                *(node[key] for key in ("then", "else") if key in node),
            ]
    return list(found.values())


def _encodings(schema: JsonSchema, nodes: list[Node]) -> set[str]:
    strings = (each for each in nodes if id(each) in schema.encodings or "string" in each.get("type", ()))
    return {schema.encodings.get(id(each), "plain text") for each in strings}


def _members(nodes: list[Node]) -> dict[str, list[Node]]:
    """The schemas of properties and items, by their step in a pointer."""
    found = defaultdict(list)
    for node in nodes:
        for keyword in ("properties", "patternProperties"):
            for name, each in node.get(keyword, {}).items():
                found[pointer_step(keyword, name)].append(each)
        for index, each in enumerate(node.get("prefixItems", ())):
            found[f"/prefixItems/{index}"].append(each)
        for keyword in sorted(node.keys() & {"items", "additionalProperties"}):
            found[f"/{keyword}"].append(node[keyword])
    return found
