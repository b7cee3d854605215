"""The shape of an Avro type, and a finite form of a recursive one."""

from __future__ import annotations

import functools
from dataclasses import replace
from typing import Any

import pyarrow as pa

from odradek.spark_jobs.schemas.avro.column_types import AvroType, column_type, single_type
from odradek.spark_jobs.schemas.shapes import ARRAY, AS_TEXT, JSON_TEXT, MAP, RECORD, SCALAR, Branch, Shape


def without_recursion(root: AvroType) -> AvroType:
    """The type in which every record that leads back to the record around it is marked `AS_TEXT` and has no fields."""

    @functools.cache
    def copy(avro: AvroType, owner: AvroType | None) -> AvroType:
        if avro.kind != "record":
            return replace(avro, children=tuple(copy(each, owner) for each in avro.children))
        if owner is None:
            return replace(avro, fields=tuple(each._replace(type=copy(each.type, avro)) for each in avro.fields))
        recurs = owner.name in reached(avro)
        return AvroType("record", {**avro.attributes, AS_TEXT: True}) if recurs else copy(avro, None)

    @functools.cache
    def reached(start: AvroType) -> set[str]:
        found, left = set(), [start]
        while left:
            avro = left.pop()
            if avro not in found:
                found.add(avro)
                left += [*avro.children, *(each.type for each in avro.fields)]
        return {each.name for each in found if each.kind == "record"}

    return copy(root, None)


def expanded_types(root: AvroType) -> int:
    """The number of types in a finite type, counting a named type at every use."""

    @functools.cache
    def size(avro: AvroType) -> int:
        return 1 + sum(map(size, (*avro.children, *(each.type for each in avro.fields))))

    return size(root)


def avro_shape(avro: AvroType) -> Shape:
    """The shape of the values that are read with this finite type as the reader schema."""
    if avro.kind != "union":
        return Shape(() if avro.kind == "null" else (_branch(avro),))
    if (single := single_type(avro)) is not None:
        return Shape((_branch(single),), is_union=True)
    return Shape(tuple(map(_branch, avro.members)), _member, is_union=True)


def _member(value: dict[str, Any]) -> tuple[int, Any]:
    ((name, inner),) = value.items()
    return int(name.removeprefix("member")), inner


def _branch(avro: AvroType) -> Branch:
    name, aliases = avro.name, tuple(avro.attributes.get("aliases", ()))
    if AS_TEXT in avro.attributes:
        return Branch(JSON_TEXT, name=name, aliases=aliases)
    if avro.kind == "record":
        fields = {each.name: avro_shape(each.type) for each in avro.fields}
        return Branch(RECORD, name=name, aliases=aliases, fields=fields)
    if avro.kind in (ARRAY, MAP):
        return Branch(avro.kind, pa.string(), name, item=avro_shape(avro.children[0]))
    kind = column_type(avro)
    unit = avro.logical if avro.logical and (pa.types.is_integer(kind) or kind == pa.binary()) else ""
    if unit == "decimal":
        unit = f"decimal with scale {avro.attributes.get('scale', 0)}"
    return Branch(SCALAR, kind, name, aliases, unit)
