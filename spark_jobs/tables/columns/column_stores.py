"""Applies a `Store` to a whole Arrow array of decoded values.

Records, arrays and maps are rearranged as arrays, and a scalar that its column takes as it is is cast. Any other value
goes through its own store in Python, so what a column can hold is decided only in `scalars`.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from odradek.frames.schemas.columnar import arrays
from odradek.frames.schemas.columnar.nodes import NoProgramError
from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import ARRAY, MAP, RECORD, SCALAR, Branch, Shape
from odradek.schemas.exact import json_double
from odradek.schemas.json_schema.digits import parse_with_digits
from odradek.spark_jobs.tables.columns.layout import ITEM
from odradek.spark_jobs.tables.columns.stores import ByBranch, ItemsConverter, Path, RecordConverter, Routed, Store

Parts = list[tuple[Path, pa.Array]]
"""Arrays with the slots that they go to."""
Spread = Callable[[pa.Array], Parts]


def for_arrays(shape: Shape, store: Store, kind: pa.DataType) -> tuple[Shape, Callable[[pa.Array], pa.Array]]:
    """The shape to decode the values in, and a function from such an array to the table's rows, of type `kind`.

    The shape differs from the given one only where JSON is needed as text. Raises NoProgramError.
    """
    decoded, spread = _value(shape, store, kind)
    return decoded, lambda values: _struct(kind, spread(values), np.ones(len(values), np.bool_))


def _value(shape: Shape, store: Store, record: pa.DataType) -> tuple[Shape, Spread]:
    """Return the shape to decode a value in, and the function that spreads its array over the store's slots.

    `record` is the type of the struct that the store writes to.
    """
    routes = store.stores if isinstance(store, ByBranch) else [store]
    if not all(isinstance(each, Routed) for each in routes):
        raise NoProgramError
    steps = [step for each in routes if isinstance(each, Routed) for step in each.steps]
    if not steps:
        return replace(shape, is_untyped=shape.is_json), lambda _: []
    if shape.is_json and not _is_typed(shape, steps):
        if isinstance(store, Routed) and len(steps) == 1 and steps[0][1] is as_text:
            return replace(shape, is_untyped=True), lambda texts: [(steps[0][0], texts)]
        return replace(shape, is_untyped=True), _in_python(store, steps, record, parse_with_digits)
    planned = [_branch(branch, route, record) for branch, route in zip(shape.branches, routes, strict=True)]

    def spread(values: pa.Array) -> Parts:
        members = values.flatten() if len(planned) > 1 else [values]
        return [part for (_, each), member in zip(planned, members, strict=True) for part in each(member)]

    return replace(shape, branches=tuple(branch for branch, _ in planned)), spread


def _is_typed(shape: Shape, steps: list[tuple[Path, Any]]) -> bool:
    """Whether the column of a JSON value keeps all that these steps look at, such as the difference of 1 and 1.0."""
    if shape.is_untyped or any(convert is as_text for _, convert in steps):
        return False
    (branch,), convert = shape.branches, steps[0][1]
    return branch.kind == SCALAR or isinstance(convert, RecordConverter if branch.kind == RECORD else ItemsConverter)


def _branch(branch: Branch, route: Any, record: pa.DataType) -> tuple[Branch, Spread]:
    path, convert = route.steps[0]
    kind = _type_at(record, path)
    if isinstance(convert, RecordConverter):
        fields = {name: _value(branch.fields[name], store, kind) for name, _, store in convert.stores}

        def spread_fields(values: pa.Array) -> Parts:
            columns = zip(fields.values(), values.flatten(), strict=True)
            builds = (functools.partial(lambda spread, column, _: spread(column), s, each) for (_, s), each in columns)
            parts = [part for each in arrays.each_built(builds, None) for part in each]
            return [(path, _struct(kind, parts, arrays.valid_of(values)))] if path else parts

        return replace(branch, fields={name: shape for name, (shape, _) in fields.items()}), spread_fields
    if isinstance(convert, ItemsConverter) and branch.item is not None:
        holder = pa.struct([(ITEM, kind.value_type if branch.kind == ARRAY else kind.item_type)])
        item, spread = _value(branch.item, convert.store, holder)
        return replace(branch, item=item), lambda values: [(path, _items(values, kind, holder, spread))]
    if len(route.steps) == 1 and convert in (None, float, json_double):
        return branch, lambda values: [(path, values.cast(kind, safe=convert is None))]
    if branch.kind in (ARRAY, MAP) or branch.fields:
        raise NoProgramError
    return branch, _in_python(route, route.steps, record, lambda value: value)


def _items(values: pa.Array, kind: pa.DataType, holder: pa.DataType, spread: Spread) -> pa.Array:
    offsets = np.frombuffer(values.buffers()[1], np.int32, len(values) + 1, 4 * values.offset)
    *keys, items = values.values.flatten() if pa.types.is_map(kind) else [values.values]
    stored = _struct(holder, arrays.within(offsets, lambda: spread(items)), np.ones(len(items), np.bool_)).field(0)
    return arrays.collection(kind, arrays.valid_of(values), offsets, [*(k.cast(kind.key_type) for k in keys), stored])


def _in_python(store: Store, steps: list[tuple[Path, Any]], record: pa.DataType, parse: Callable[[Any], Any]) -> Spread:
    paths = dict.fromkeys(path for path, _ in steps)
    kind = record if () in paths else pa.struct([record.field(name) for name in dict.fromkeys(p[0] for p in paths)])

    def convert(value: Any) -> dict[str, Any]:
        found: dict[str, Any] = {}
        store(parse(value), found)
        return found

    def spread(values: pa.Array) -> Parts:
        if pa.types.is_temporal(values.type):  # a store is given the numbers of some formats, not their dates
            arrays.refuse(arrays.valid_of(values))
        stored = arrays.each_value(values, convert, kind)
        slots = [(name,) for name in kind.names] if () in paths else paths
        return [(path, pc.struct_field(stored, _indices(kind, path))) for path in slots]

    return spread


def _struct(kind: pa.DataType, parts: Parts, valid: arrays.Mask) -> pa.Array:
    """Assemble a struct array from parts, each given with its path.

    Of the parts for one slot, at most one has a value at any position.
    """
    by_name: dict[str, Parts] = defaultdict(list)
    for path, array in parts:
        by_name[path[0]].append((path[1:], array))
    children = []
    for field in kind:
        whole = [array for path, array in by_name[field.name] if not path]
        if members := [(path, array) for path, array in by_name[field.name] if path]:
            has_member = np.logical_or.reduce([arrays.valid_of(array) for _, array in members])
            whole.append(_struct(field.type, members, has_member))
        children.append(functools.reduce(_either, whole) if whole else pa.nulls(len(valid), field.type))
    return arrays.assembled(kind, valid, children=children)


def _either(one: pa.Array, other: pa.Array) -> pa.Array:
    return arrays.chosen([one, other], arrays.valid_of(other).astype(np.int64))


def _indices(record: pa.DataType, path: Path) -> list[int]:
    return [_type_at(record, path[:depth]).get_field_index(name) for depth, name in enumerate(path)]


def _type_at(record: pa.DataType, path: Path) -> pa.DataType:
    return functools.reduce(lambda kind, name: kind.field(name).type, path, record)
