"""The program that validates JSON payloads by the writer's schema and reads them as the reader's type."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar import arrays
from odradek.frames.schemas.columnar.nodes import RECORDS, REFUSED, UNKEPT, UNLIMITED, Nodes, NoProgramError
from odradek.frames.schemas.columnar.payload_loops import JsonLoop
from odradek.frames.schemas.columnar.program import Build, Cells, Program
from odradek.frames.schemas.json_schema.checks import IN_LOOP, Checks, Kind, keywords
from odradek.frames.schemas.json_schema.readers import ArrayReader, MapReader, Reader, RecordReader
from odradek.frames.schemas.json_schema.shapes import UNSIGNED, as_text
from odradek.network.inputs.json_text import as_written
from odradek.schemas.exact import LONG_NUMBER, check_double
from odradek.schemas.json_schema.digits import parse_with_digits
from odradek.schemas.json_schema.form import Node

DIGITS = pa.large_string()
"""The type of a target that takes the text of a number or a string, so that a decimal keeps all its digits."""
_SCALARS = {
    pa.null(): (Kind.NULL,),
    DIGITS: (Kind.INTEGER, Kind.FLOAT, Kind.STRING),
    pa.string(): (Kind.STRING,),
    pa.int64(): (Kind.INTEGER,),
    UNSIGNED: (Kind.INTEGER,),
    pa.float64(): (Kind.INTEGER, Kind.FLOAT),
    pa.bool_(): (Kind.BOOLEAN,),
}


class Target(NamedTuple):
    """How the reader takes a value."""

    type: pa.DataType
    read: Reader

    @property
    def kinds(self) -> Sequence[Kind]:
        """The kinds of value, other than null, that its column is built from. None are if it is JSON text."""
        if isinstance(self.read, RecordReader | MapReader | ArrayReader):
            return (Kind.ARRAY,) if isinstance(self.read, ArrayReader) else (Kind.OBJECT,)
        return () if self.read is as_text else _SCALARS[self.type]


def json_program(
    root: Node, compile: Callable[[Node], Callable[[Any], Any]], target: Target | None, *, is_exact: bool = False
) -> Program | None:
    """Plan the program that validates JSON payloads and reads them as `target`; None if only the row decoder can.

    `root` is the writer's translated schema, and `compile` gives the validator of a subschema. Without a target it only
    validates. One that `is_exact` refuses the numbers that fail `check_double`.
    """
    return Program.planned(
        JsonLoop,
        lambda nodes: _Planner(nodes, Checks(compile), is_exact).value([root], target, RECORDS),
        has_scratch=True,
    )


class _Planner:
    """Plans the nodes that read JSON values.

    A value that the reader ignores has no target. Its `Build` only checks it, and returns None.
    """

    def __init__(self, nodes: Nodes, checks: Checks, is_exact: bool) -> None:
        self._nodes, self._checks, self._is_exact = nodes, checks, is_exact
        self._within: list[int] = []
        self._any = nodes.add(0, UNKEPT)
        self._unchecked = dict.fromkeys(Kind, 0)
        self._unchecked[Kind.ARRAY] = nodes.add(0, UNKEPT, child=self._any, most=UNLIMITED)
        self._unchecked[Kind.OBJECT] = nodes.add(0, UNKEPT, others=self._any)
        nodes.set(self._any, **{kind.value: part for kind, part in self._unchecked.items()})

    def value(self, schemas: Sequence[Node], target: Target | None, scope: int) -> tuple[int, Build]:
        """Plan a value that must meet all `schemas`, and return its node and the function that builds its array."""
        node = self._nodes.add(0, scope)
        wanted = () if target is None else target.kinds
        builds: dict[Kind, Build] = {}
        for kind in Kind:
            applied = self._checks.applied(schemas, kind)
            is_whole = kind == Kind.FLOAT and any(
                "number" not in each.get("type", ["number"]) for each in applied or ()
            )
            if applied is None or is_whole or (wanted and kind not in (Kind.NULL, *wanted)):
                part = REFUSED
            elif (applied := [each for each in applied if keywords(each, kind)]) or kind in wanted:
                part = self._nodes.add(0, scope)
                builds[kind] = self._part(node, part, kind, applied, target if kind in wanted else None)
            else:
                part = self._unchecked[kind]
            self._nodes.set(node, **{kind.value: part})

        def build(cells: Cells) -> pa.Array:
            built = dict(zip(builds, arrays.each_built(builds.values(), cells), strict=True))
            if target is None:
                return None
            if not wanted:
                return arrays.each_value(cells.binary(node, pa.string()), _normalized, pa.string())
            found = [_as(built[kind], target.type) for kind in wanted if kind in built]
            return pc.coalesce(*found) if found[1:] else found[0] if found else pa.nulls(cells.count(node), target.type)

        return node, build

    def _part(self, node: int, part: int, kind: Kind, schemas: list[Node], target: Target | None) -> Build:
        """Plan the values of one kind that `node` has, and return their builder."""
        if kind == Kind.FLOAT and target is not None and target.type == DIGITS:
            return lambda cells: cells.binary(part, pa.string())
        if kind in (Kind.INTEGER, Kind.FLOAT, Kind.STRING):
            of_values = [self._checks.of_values(each, kind) for each in schemas]
            return _scalars(part, kind, of_values, is_exact=self._is_exact and target is not None)
        in_loop = IN_LOOP.get(kind, set())
        if target is not None and isinstance(target.read, MapReader):  # all its entries must be undeclared ones
            in_loop = {"additionalProperties"}
        own = [each for each in schemas if keywords(each, kind) <= in_loop and id(each) not in self._within]
        checks = [self._checks.of_texts(each) for each in schemas if not any(each is other for other in own)]
        self._within += map(id, own)
        if kind in IN_LOOP:
            build = (self._array if kind == Kind.ARRAY else self._object)(part, own, target)
        else:
            build = _scalars(part, kind, [])
        del self._within[len(self._within) - len(own) :]

        def checked(cells: Cells) -> pa.Array:
            for check in checks:
                check(cells.binary(node, pa.string(), cells.written(part)))
            return build(cells)

        return checked

    def _array(self, node: int, schemas: list[Node], target: Target | None) -> Build:
        item, build = self.value([each["items"] for each in schemas if "items" in each], _item_of(target), node)
        least = max((each.get("minItems", 0) for each in schemas), default=0)
        most = min((each.get("maxItems", UNLIMITED) for each in schemas), default=UNLIMITED)
        self._nodes.set(node, child=item, least=least, most=most)
        if target is None:
            return lambda cells: arrays.within(cells.offsets(node), lambda: build(cells))
        return lambda cells: cells.collection(node, target.type, [build])

    def _object(self, node: int, schemas: list[Node], target: Target | None) -> Build:
        undeclared = [each["additionalProperties"] for each in schemas if "additionalProperties" in each]
        if target is not None and isinstance(target.read, MapReader):
            key, (item, build) = self._nodes.add(0, node), self.value(undeclared, _item_of(target), node)
            self._nodes.set(node, key=key, others=item)
            return lambda cells: cells.collection(node, target.type, [lambda _: cells.binary(key, pa.string()), build])
        others, check_others = self.value(undeclared, None, node) if undeclared else (self._any, None)
        self._nodes.set(node, others=others)
        fields = target.read.fields if target is not None and isinstance(target.read, RecordReader) else []
        properties = self._properties(node, schemas, fields)

        def record(cells: Cells) -> pa.Array:
            if check_others is not None:
                arrays.within(cells.offsets(node), lambda: check_others(cells))
            children = arrays.each_built(properties, cells)[: len(fields)]
            return None if target is None else arrays.assembled(target.type, cells.written(node), children=children)

        return record

    def _properties(
        self, node: int, schemas: list[Node], fields: Sequence[tuple[str, Any, Reader, Any]]
    ) -> list[Build]:
        """The reader's fields, and then the properties that only the writer names."""
        targets = {name: (Target(kind, read), default) for name, kind, read, default in fields}
        required = dict.fromkeys(name for each in schemas for name in each.get("required", ()))
        declared = dict.fromkeys(name for each in schemas for name in each.get("properties", ()))
        children, builds = {}, []
        for name in targets | declared | required:
            found = (each.get("properties", {}).get(name, each.get("additionalProperties")) for each in schemas)
            target, default = targets.get(name, (None, None))
            child, build = self.value([each for each in found if each], target, self._nodes.scopes[node])
            start = len(self._nodes.names)
            try:
                self._nodes.names += name.encode()
            except UnicodeEncodeError:
                raise NoProgramError from None
            end = len(self._nodes.names)
            self._nodes.names += f"{json.dumps(name, ensure_ascii=False)}:".encode()
            self._nodes.set(child, name_start=start, name_end=end, label_end=len(self._nodes.names))
            self._nodes.set(child, is_required=name in required)
            children[name] = child
            builds.append(build if target is None or default is None else _or(node, child, build, target, default))
        self._nodes.link(node, [children[name] for name in declared | children])
        self._nodes.set(node, least=len(required))
        return builds


def _item_of(target: Target | None) -> Target | None:
    if target is None:
        return None
    assert isinstance(target.read, ArrayReader | MapReader)
    return Target(target.type.item_type if pa.types.is_map(target.type) else target.type.value_type, target.read.item)


def _scalars(node: int, kind: Kind, checks: Sequence[Callable[[pa.Array], None]], *, is_exact: bool = False) -> Build:
    def build(cells: Cells) -> pa.Array:
        if kind in (Kind.STRING, Kind.FLOAT):
            values = texts = cells.binary(node, pa.string())
            if kind == Kind.FLOAT:
                values = texts.cast(pa.float64())
                if is_exact:
                    _refuse_rounded(texts, arrays.numbers_of(values))
        else:
            values = cells.numbers(node, pa.int64() if kind == Kind.INTEGER else pa.bool_())
        for check in checks:
            check(values)
        return values

    return build


def _refuse_rounded(texts: pa.Array, doubles: Any) -> None:
    """Refuse the numbers that fail `check_double`. Their lengths and sizes rule out nearly all others."""
    lengths, sizes = arrays.numbers_of(pc.binary_length(texts)), np.abs(doubles)
    is_wrong = ((lengths - (doubles < 0) - (sizes < 1) > 18) | (sizes >= 1e13)) & arrays.valid_of(texts)
    if not is_wrong.any():
        return
    is_wrong[is_wrong] = arrays.mask_of(pc.match_substring_regex(arrays.where(texts, is_wrong), LONG_NUMBER.pattern))
    for row, text in zip(np.flatnonzero(is_wrong), arrays.where(texts, is_wrong).to_pylist(), strict=True):
        with contextlib.suppress(ValueError):
            check_double(as_written(text))
            is_wrong[row] = False
    arrays.refuse(is_wrong)


def _as(values: pa.Array, kind: pa.DataType) -> pa.Array:
    """Cast values to a type.

    An integer that a double cannot hold is refused, since a table may have a column for its exact value.
    """
    if kind == pa.null():
        return pa.nulls(len(values))
    return arrays.exact_floats(values, kind) if (values.type, kind) == (pa.int64(), pa.float64()) else values.cast(kind)


def _normalized(text: str) -> str | None:
    return as_text(parse_with_digits(text))


def _or(parent: int, node: int, build: Build, target: Target, default: Any) -> Build:
    """Wrap `build` so that it gives the default where an object lacks the property."""
    value = None
    with contextlib.suppress(*arrays.MISFITS):
        if type(default) is not int or target.read(default) == default:
            value = arrays.constant(target.read(default), target.type)

    def with_default(cells: Cells) -> pa.Array:
        found, is_absent = build(cells), cells.written(parent) & ~cells.written(node)
        if value is None:
            arrays.refuse(is_absent)
        if not is_absent.any():
            return found
        return pa.concat_arrays([found, value]).take(np.where(is_absent, len(found), np.arange(len(found))))

    return with_default
