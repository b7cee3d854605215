"""Avro schema resolution: how to read a writer's payloads into the column of a reader schema.

fastavro returns a union's value without its branch, and the branch cannot be told from the value: 7 fits both int and
long, and one record may fit several record types. A record adds no bytes to its fields, so a branch that is wrapped in
a record with one field has the same encoding, and the name of that field identifies it. Resolution therefore yields a
*wire schema*, with the writer's encoding and the reader's names, which fastavro reads without a reader schema. A
function does what renaming cannot: defaults, units, promotions and errors.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Sequence
from operator import itemgetter
from typing import Any, NamedTuple, NoReturn

from odradek.frames.schemas.avro.column_types import single_type
from odradek.frames.schemas.avro.values import Convert, ResolutionError, default_value, scalar_converter
from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import AS_TEXT, FieldError
from odradek.schemas.avro.tree import NO_DEFAULT, AvroType, Field
from odradek.schemas.avro.values import to_json
from odradek.schemas.avro.wire import is_tagged

PROMOTIONS = {
    "int": ("long", "float", "double"),
    "long": ("float", "double"),
    "float": ("double",),
    "string": ("bytes",),
    "bytes": ("string",),
}


class Plan(NamedTuple):
    """A wire schema, and the function to apply to its values, if any. The function raises ValueError."""

    schema: Any
    convert: Convert | None = None


def resolve(writer: AvroType, reader: AvroType) -> Plan:
    """Return the plan for reading a writer's payloads as the reader's type.

    Types that do not match fail only the records that contain them, as a union's unused branch must not fail.
    """
    resolver = _Resolver()
    plan = resolver.plan(writer, reader)
    if not (isinstance(plan.schema, dict) and plan.schema["type"] == "record"):
        # fastavro parses any other top-level schema again for every value.
        unwrap = itemgetter("value")
        inner = plan.convert
        convert = unwrap if inner is None else lambda value: inner(unwrap(value))
        plan = Plan(resolver.record([("value", plan.schema)]), convert)
    return Plan(_defined_once(plan.schema, set()), plan.convert)


def left_out(writer: AvroType, reader: AvroType) -> Iterator[tuple[str, ...]]:
    """Yield the path in the writer's column of each field that a finite reader skips."""
    branches, siblings = (writer.members, writer.children) if writer.kind == "union" else ([writer], ())
    for number, own in enumerate(branches):
        match = best_match(own, reader.children if reader.kind == "union" else (reader,), siblings)
        if match is None or AS_TEXT in match.attributes:
            continue
        prefix = [f"member{number}"] * (len(branches) > 1) + ["value"] * (own.kind == "map")
        if own.children:
            yield from ((*prefix, *path) for path in left_out(own.children[0], match.children[0]))
        targets = field_targets(own, match)
        for each in own.fields:
            paths = left_out(each.type, targets[each.name].type) if each.name in targets else [()]
            yield from ((*prefix, each.name, *path) for path in paths)


class _Resolver:
    def __init__(self) -> None:
        self._numbers = itertools.count()
        self._plans: dict[tuple[AvroType, AvroType], Plan] = {}
        self._unread: dict[tuple[AvroType, bool], Any] = {}

    def plan(self, writer: AvroType, reader: AvroType, siblings: Sequence[AvroType] = ()) -> Plan:
        """Plan how to read one type as another.

        `siblings` are the branches of the writer's union, if `writer` is one of them.
        """
        if writer.kind == "union":
            return self._union([self.plan(each, reader, writer.children) for each in writer.children])
        is_union = reader.kind == "union"
        match = best_match(writer, reader.children if is_union else (reader,), siblings)
        if match is None:
            wanted = " or ".join(each.name for each in reader.children) if is_union else reader.name
            return Plan(self._unconverted(writer), _failing(f"{writer.name} cannot be read as {wanted}"))
        if (writer, match) not in self._plans:
            self._plans[writer, match] = self._matched(writer, match)
        plan = self._plans[writer, match]
        if not is_union or match.kind == "null" or single_type(reader) is not None:
            return plan
        member = f"member{reader.members.index(match)}"
        return Plan(self.record([(member, plan.schema)]), _in_fields([(member, plan.convert)], {}))

    def record(self, fields: Sequence[tuple[str, Any]]) -> dict[str, Any]:
        return self._named("record", fields=[{"name": name, "type": schema} for name, schema in fields])

    def _named(self, kind: str, **attributes: Any) -> dict[str, Any]:
        return {"type": kind, "name": f"T{next(self._numbers)}", **attributes}

    def _union(self, branches: list[Plan]) -> Plan:
        schemas = [each.schema for each in branches]
        if all(each.convert is None for each in branches):
            return Plan(schemas)
        others = [each for each in branches if each != Plan("null")]
        if len(others) == 1 and others[0].schema != "null" and (convert := others[0].convert) is not None:
            return Plan(schemas, lambda value: None if value is None else convert(value))
        converters = {f"branch{index}": each.convert for index, each in enumerate(branches)}

        def by_branch(tagged: dict[str, Any]) -> Any:
            tag, value = tagged.popitem()
            chosen = converters[tag]
            return value if chosen is None else chosen(value)

        return Plan([self.record([pair]) for pair in zip(converters, schemas, strict=True)], by_branch)

    def _matched(self, writer: AvroType, reader: AvroType) -> Plan:
        if AS_TEXT in reader.attributes:
            return Plan(self._unconverted(writer, for_json=True), lambda value: as_text(to_json(writer, value)))
        if writer.kind == "record":
            return self._fields(writer, reader)
        if writer.kind in ("array", "map"):
            schema, convert = self.plan(writer.children[0], reader.children[0])
            return Plan(_collection(writer.kind, schema), None if convert is None else _each(writer.kind, convert))
        schema = reader.kind if writer.kind in ("string", "bytes") else self._unconverted(writer)
        try:
            return Plan(schema, scalar_converter(writer, reader))
        except ResolutionError as error:
            return Plan(schema, _failing(str(error)))

    def _fields(self, writer: AvroType, reader: AvroType) -> Plan:
        targets = field_targets(writer, reader)
        names = {each.name for each in reader.fields}
        spare = (name for number in itertools.count() if (name := f"unread{number}") not in names)
        fields: list[tuple[str, Any]] = []
        converters: list[tuple[str, Convert | None]] = []
        for each in writer.fields:
            target = targets.get(each.name)
            if target is None:  # Arrow ignores keys that the column does not have
                fields.append((next(spare), self._unconverted(each.type)))
                continue
            schema, convert = self.plan(each.type, target.type)
            fields.append((target.name, schema))
            converters.append((target.name, convert))
        written = {each.name for each in targets.values()}
        defaults: dict[str, Any] = {}
        for each in reader.fields:
            if each.name in written:
                continue
            try:
                if each.default is NO_DEFAULT:
                    raise ResolutionError(f"the writer's {reader.name} lacks it and it has no default")
                defaults[each.name] = default_value(each.type, each.default)
            except ValueError as error:
                defaults[each.name] = None
                converters.append((each.name, _failing(str(error))))
        return Plan(self.record(fields), _in_fields(converters, defaults))

    def _unconverted(self, writer: AvroType, for_json: bool = False) -> Any:
        """A wire schema that consumes the writer's bytes and interprets nothing, or only what `to_json` needs."""
        key = writer, for_json
        if key in self._unread:
            return self._unread[key]
        children = [self._unconverted(each, for_json) for each in writer.children]
        schema: Any = "bytes" if writer.kind == "string" and not for_json else writer.kind
        if writer.kind == "union":
            is_named = for_json and is_tagged(writer)
            schema = [self.record([(f"b{n}", each)]) for n, each in enumerate(children)] if is_named else children
        elif writer.kind in ("array", "map"):
            schema = _collection(writer.kind, children[0])
        elif writer.kind == "record":
            schema = self._unread[key] = self.record([])  # its fields may refer to it
            schema["fields"] = [{"name": f.name, "type": self._unconverted(f.type, for_json)} for f in writer.fields]
        elif writer.kind == "enum":
            schema = "int" if for_json else self._named("enum", symbols=writer.attributes["symbols"])
        elif writer.kind == "fixed":
            schema = self._named("fixed", size=writer.attributes["size"])
        self._unread[key] = schema
        return schema


def best_match(writer: AvroType, candidates: Sequence[AvroType], siblings: Sequence[AvroType]) -> AvroType | None:
    """Return the reader's candidate that a writer's type resolves to, or None.

    The same type is best, then an alias, then the same name in another namespace, and last a promotion.
    """
    size = writer.attributes.get("size")
    same = [each for each in candidates if each.kind == writer.kind and each.attributes.get("size") == size]
    short = _unqualified(writer.name)
    # A candidate with the name of another branch of the writer's union stands for that branch, not for this one.
    taken = {each.name for each in siblings}
    free = [each for each in same if each.name not in taken]
    matches = itertools.chain(
        (each for each in same if each.name == writer.name),
        (each for each in same if writer.name in _aliases(each)),
        (each for each in free if short in map(_unqualified, (each.name, *_aliases(each)))),
        (each for each in candidates if each.kind in PROMOTIONS.get(writer.kind, ())),
    )
    return next(matches, None)


def _unqualified(name: str) -> str:
    return name.rpartition(".")[2]


def _aliases(avro: AvroType) -> list[str]:
    """Return a type's aliases as full names."""
    namespace = avro.name.removesuffix(_unqualified(avro.name))
    return [each if "." in each else namespace + each for each in avro.attributes.get("aliases", ())]


def field_targets(writer: AvroType, reader: AvroType) -> dict[str, Field]:
    """The reader's field for each name of a writer's field: by name, or else by alias."""
    written = {each.name for each in writer.fields}
    targets = {each.name: each for each in reader.fields if each.name in written}
    for each in reader.fields:
        alias = next((name for name in each.aliases if name in written and name not in targets), None)
        if each.name not in written and alias is not None:
            targets[alias] = each
    return targets


def _collection(kind: str, element: Any) -> dict[str, Any]:
    return {"type": kind, "items" if kind == "array" else "values": element}


def _each(kind: str, convert: Convert) -> Convert:
    if kind == "array":
        return lambda items: [convert(each) for each in items]
    return lambda entries: {key: convert(each) for key, each in entries.items()}


def _in_fields(converters: Sequence[tuple[str, Convert | None]], defaults: dict[str, Any]) -> Convert | None:
    needed = [(name, convert) for name, convert in converters if convert is not None]
    if not needed and all(each is None for each in defaults.values()):  # Arrow takes a missing key as null
        return None

    def in_place(record: dict[str, Any]) -> dict[str, Any]:
        record.update(defaults)
        for name, convert in needed:
            try:
                record[name] = convert(record[name])
            except ValueError as error:
                raise FieldError(name, error) from None
        return record

    return in_place


def _failing(message: str) -> Callable[[Any], NoReturn]:
    def fail(_: Any) -> NoReturn:
        raise ResolutionError(message)

    return fail


def _defined_once(schema: Any, defined: set[str]) -> Any:
    """The wire schema with every use of a named type after the first replaced by its name, as Avro requires."""
    if isinstance(schema, list):
        return [_defined_once(each, defined) for each in schema]
    if isinstance(schema, str):
        return schema
    kind = schema["type"]
    if kind in ("array", "map"):
        return _collection(kind, _defined_once(schema["items" if kind == "array" else "values"], defined))
    if schema["name"] in defined:
        return schema["name"]
    defined.add(schema["name"])
    if kind != "record":
        return schema
    return {**schema, "fields": [{**each, "type": _defined_once(each["type"], defined)} for each in schema["fields"]]}
