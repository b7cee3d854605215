"""Finds the changes between two Avro schemas that still resolve, but give the data another meaning.

Avro's resolution ignores logical types, so a reader applies its own scale or unit to the writer's number.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any

from odradek.registry.formats.avro_rules import PROMOTED_FROM, expanded, kind_of, label
from odradek.registry.formats.avro_schema import CONTENT, AvroSchema, Type, simple_name
from odradek.registry.formats.values import Reason
from odradek.schemas.avro.tree import logical_type

_Definition = dict[str, Any]
_OF_BYTES = {("bytes", "big-decimal"), ("fixed", "duration"), ("fixed", "uuid")}
"""The logical types beside `decimal` that give bytes a meaning. Our readers leave them as bytes."""


def changes(reader: AvroSchema, writer: AvroSchema) -> Iterator[Reason]:
    """Yield the places where the reader would give the writer's data another meaning.

    Each pair of types is reported at the first place that has it.
    """
    pending = deque([(simple_name(label(expanded(reader, reader.root))), reader.root, writer.root)])
    seen = set()
    while pending:
        place, reading, writing = pending.popleft()
        candidates = _branches(reader, reading)
        for written in _branches(writer, writing):
            if (read := _match(candidates, written)) is None:
                continue
            if "name" in read:
                if (read["name"], written["name"]) in seen:
                    continue
                seen.add((read["name"], written["name"]))
            if (kind := kind_of(read)) in CONTENT:
                step = "[]" if kind == "array" else "{}"
                pending.append((place + step, read[CONTENT[kind]], written[CONTENT[kind]]))
            elif kind == "record":
                types = {each["name"]: each["type"] for each in written["fields"]}
                for field in read["fields"]:
                    names = [name for name in (field["name"], *field.get("aliases", ())) if name in types]
                    pending += [(f"{place}.{field['name']}", field["type"], types[name]) for name in names[:1]]
            elif not _is_kept(read, written):
                text = f"the reader would take the writer's {_shown(written)} for {_shown(read)}"
                yield Reason("LOGICAL_TYPE_CHANGED", place, text)


def _branches(schema: AvroSchema, given: Type) -> list[_Definition]:
    return [expanded(schema, each) for each in (given if isinstance(given, list) else [given])]


def _match(candidates: list[_Definition], written: _Definition) -> _Definition | None:
    """The branch that reads the type: the same one, else one with an alias or another namespace, else a promotion."""
    name, same = label(written), [each for each in candidates if kind_of(each) == kind_of(written)]
    matches = [
        *(each for each in same if label(each) == name),
        *(each for each in same if name in each.get("aliases", ()) or simple_name(label(each)) == simple_name(name)),
        *(each for each in candidates if kind_of(written) in PROMOTED_FROM.get(kind_of(each), ())),
    ]
    return matches[0] if matches else None


def _logical(definition: _Definition) -> str | None:
    name = str(definition.get("logicalType"))
    return name if (definition["type"], name) in _OF_BYTES else logical_type(definition)


def _is_kept(read: _Definition, written: _Definition) -> bool:
    ours, theirs = _logical(read), _logical(written)
    if ours == theirs == "decimal":
        precisions = read["precision"], written["precision"]
        is_narrower = all(isinstance(each, int) for each in precisions) and precisions[0] < precisions[1]
        return read.get("scale", 0) == written.get("scale", 0) and not is_narrower  # some readers round to it
    # A plain number may be given its unit, and plain bytes may be called a UUID: the value stays the same.
    return ours == theirs or (theirs is None and (read["type"] in ("int", "long") or ours == "uuid"))


def _shown(definition: _Definition) -> str:
    if (logical := _logical(definition)) == "decimal":
        return f"decimal({definition['precision']},{definition.get('scale', 0)})"
    return logical or f"plain {definition['type']}"
