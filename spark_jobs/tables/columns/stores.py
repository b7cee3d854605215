"""The functions that turn decoded values into the table's form, once `placement` has chosen their columns.

They are classes so that `column_stores` can follow them for whole arrays.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

from odradek.frames.schemas.shapes import ARRAY, FieldError, Shape
from odradek.spark_jobs.tables.columns.layout import ITEM
from odradek.spark_jobs.tables.columns.scalars import MISFIT, Conversion, Convert

Path = tuple[str, ...]
Store = Callable[[Any, dict[str, Any]], None]
"""Puts a value other than null into the dict of the record around it. Raises ValueError."""


class Slot(NamedTuple):
    """A column or union member that holds values of a field."""

    path: Path
    """Below the record that has the field. Empty for the top-level columns, which hold the fields of a record."""
    is_member: bool = False


@dataclass(frozen=True, slots=True)
class Routed:
    """Stores a value in the first slot that can hold it."""

    steps: list[tuple[Path, Convert | None]]

    def __call__(self, value: Any, record: dict[str, Any]) -> None:
        for path, convert in self.steps:
            result = value if convert is None else convert(value)
            if result is MISFIT:
                continue
            if len(path) == 1:
                record[path[0]] = result
            else:
                record.update({path[0]: {path[1]: result}} if path else result)
            return


@dataclass(frozen=True, slots=True)
class ByBranch:
    """Stores a value with the store of its branch."""

    choose: Callable[[Any], tuple[int, Any]]
    stores: list[Store]

    def __call__(self, value: Any, record: dict[str, Any]) -> None:
        index, inner = self.choose(value)
        self.stores[index](inner, record)


@dataclass(frozen=True, slots=True)
class RecordConverter:
    """Converts a record, given each field's name, default and store."""

    stores: list[tuple[str, Any, Store]]

    def __call__(self, value: dict[str, Any]) -> dict[str, Any]:
        record: dict[str, Any] = {}
        for name, default, store in self.stores:
            if (inner := value.get(name, default)) is not None:
                try:
                    store(inner, record)
                except (ValueError, OverflowError) as error:
                    raise FieldError(name, error) from None
        return record


@dataclass(frozen=True, slots=True)
class ItemsConverter:
    """Converts an array or map, given the store of its items."""

    kind: str
    store: Store

    def __call__(self, items: Any) -> list[Any]:
        if self.kind == ARRAY:
            return [self._one(each) for each in items]
        return [(key, self._one(each)) for key, each in dict(items).items()]

    def _one(self, value: Any) -> Any:
        holder: dict[str, Any] = {}
        if value is not None:
            self.store(value, holder)
        return holder.get(ITEM)


def routed(route: list[tuple[Slot, Conversion]]) -> Store:
    """The store for these slots, which it tries in turn."""
    return Routed([(slot.path, how.convert) for slot, how in route])


def by_branch(shape: Shape, stores: list[Store]) -> Store:
    """The store of a shape, given those of its branches."""
    if shape.choose is None:
        return stores[0] if stores else routed([])
    return ByBranch(shape.choose, stores)
