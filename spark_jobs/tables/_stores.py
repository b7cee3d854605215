"""The functions that turn decoded values into the table's form, once `_placement` has chosen their columns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.spark_jobs.schemas._shapes import ARRAY, FieldError, Shape
from odradek.spark_jobs.tables._layout import ITEM
from odradek.spark_jobs.tables._scalars import MISFIT, Conversion, Convert

Path = tuple[str, ...]
Store = Callable[[Any, dict[str, Any]], None]
"""Puts a value other than null into the dict of the record around it. Raises ValueError."""


class Slot(NamedTuple):
    """A column or union member that holds values of a field."""

    path: Path
    """Below the record that has the field. Empty for the top-level columns, which hold the fields of a record."""
    is_member: bool = False


def routed(route: list[tuple[Slot, Conversion]]) -> Store:
    """Stores a value in the first slot that can hold it."""
    steps = [(slot.path, how.convert) for slot, how in route]

    def store(value: Any, record: dict[str, Any]) -> None:
        for path, convert in steps:
            result = value if convert is None else convert(value)
            if result is MISFIT:
                continue
            if len(path) == 1:
                record[path[0]] = result
            else:
                record.update({path[0]: {path[1]: result}} if path else result)
            return

    return store


def by_branch(shape: Shape, stores: list[Store]) -> Store:
    """Stores a value with the store of its branch."""
    choose = shape.choose
    if choose is None:
        return stores[0] if stores else routed([])

    def store(value: Any, record: dict[str, Any]) -> None:
        index, inner = choose(value)
        stores[index](inner, record)

    return store


def record_converter(stores: list[tuple[str, Any, Store]]) -> Convert:
    """Converts a record, given each field's name, default and store."""

    def convert(value: dict[str, Any]) -> dict[str, Any]:
        record: dict[str, Any] = {}
        for name, default, store in stores:
            if (inner := value.get(name, default)) is not None:
                try:
                    store(inner, record)
                except (ValueError, OverflowError) as error:
                    raise FieldError(name, error) from None
        return record

    return convert


def items_converter(kind: str, store: Store) -> Convert:
    """Converts an array or map, given the store of its items."""

    def one(value: Any) -> Any:
        holder: dict[str, Any] = {}
        if value is not None:
            store(value, holder)
        return holder.get(ITEM)

    if kind == ARRAY:
        return lambda items: [one(each) for each in items]
    return lambda entries: [(key, one(each)) for key, each in dict(entries).items()]
