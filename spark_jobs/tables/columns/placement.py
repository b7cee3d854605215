"""Decides which column each value of a schema goes to, so that a column never holds two meanings.

The values of one field can be spread over several *slots*: the field's column, or the members of that column if it was
created for an Avro union, and the sibling columns ``FIELD__TYPE`` that widening adds. A branch keeps its slot for good.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace

import pyarrow as pa

from odradek.frames.schemas.json_schema.shapes import as_text
from odradek.frames.schemas.shapes import ARRAY, JSON_TEXT, MAP, RECORD, SCALAR, Branch, Shape
from odradek.spark_jobs.schemas.decoding import spark_type
from odradek.spark_jobs.tables.columns.layout import ITEM, Column
from odradek.spark_jobs.tables.columns.scalars import DIGITS, Conversion, are_related, conversion, stored
from odradek.spark_jobs.tables.columns.stores import (
    ItemsConverter,
    Path,
    RecordConverter,
    Slot,
    Store,
    by_branch,
    routed,
)
from odradek.spark_jobs.tables.schema import SchemaConflictError

# Markers in `Column.holds` and `Column.unit`. No Avro name has parentheses.
_JSON, _UNION, NULL, _NO_FIELDS = frozenset({"(json)"}), frozenset({"(union)"}), frozenset({"(null)"}), "(no fields)"
_UNNAMED = frozenset({"", "boolean", "int", "long", "float", "double", "bytes", "string", "array", "map"})
_MEMBER = re.compile(r"member\d+")
_WHOLE = "value"

_UNLIKE, _SIMILAR, _SAME = range(3)


class _NoRoomError(Exception):
    """The elements of an array or map need a sibling column, which only the field around them can have."""


def place(root: Column, shape: Shape, holds_json: Callable[[Path], bool]) -> tuple[Column, Store]:
    """The table's columns with those that the shape needs, and how to store its values. Raises SchemaConflictError."""
    site = _Site(root, None, shape, (), holds_json)
    store = site.place()
    return site.record, store


@dataclass
class _Site:
    """One field of a record, or with `name` None the whole value, while its branches get their slots."""

    record: Column
    name: str | None
    shape: Shape
    path: Path
    holds_json: Callable[[Path], bool]
    routes: dict[int, list[tuple[Slot, Conversion]]] = field(default_factory=dict)
    """For each branch, the slots to try in turn. A route is complete if its last conversion is total."""
    conflict: SchemaConflictError | None = None
    is_related: bool = False

    def place(self) -> Store:
        self._create_or_adopt()
        slots = self._slots()
        if slots and self.shape.is_json and self._at(slots[0].path).holds == _JSON:
            self._put(slots[0].path, self._at(slots[0].path))
            return routed([(slots[0], Conversion(as_text))])
        if slots and not self.shape.branches and self._at(slots[0].path).holds == NULL:
            self._put(slots[0].path, self._at(slots[0].path))  # no branch marks the column as used
        self._by_name(slots)
        self._by_adoption(slots)
        self._by_type(slots)
        self._in_new_slots(slots)
        return by_branch(self.shape, [routed(self.routes[n]) for n in range(len(self.shape.branches))])

    @property
    def _is_avro_union(self) -> bool:
        return len(self.shape.branches) > 1 and not self.shape.is_json

    @property
    def _own(self) -> str:
        """The name of the field's own column. A change of case alone keeps the column."""
        name = _WHOLE if self.name is None else self.name
        return next((each for each in self.record.children if each.lower() == name.lower()), name)

    def _create_or_adopt(self) -> None:
        own, shape = self._own, self.shape
        column = self.record.children.get(own)
        is_container = any(each.kind != SCALAR for each in shape.branches)
        if column is None:
            is_record = not shape.is_untyped and any(each.fields for each in shape.branches)
            is_elsewhere = self._is_avro_union or is_record or self._slots()
            if self.name is not None or not is_elsewhere:
                self._put((own,), replace(_blank_for(shape), of="" if self.name is None else None))
        elif column.of and self.name is not None:
            raise SchemaConflictError(f"column {self._shown((own,))} holds values of the field {column.of}")
        elif column.holds is None and column.children and all(map(_MEMBER.fullmatch, column.children)):
            if not any(_MEMBER.fullmatch(name) for each in shape.branches for name in each.fields):
                self._put((own,), replace(column, holds=_UNION))
        elif column.holds is None and (column.kind, column.type) == (SCALAR, pa.string()) and shape.is_json:
            is_text = (shape.is_untyped or is_container) and (self.name is not None or self._is_whole(column))
            if is_text and self.holds_json((*self.path, own)):
                self._put((own,), replace(column, holds=_JSON, of="" if self.name is None else None))

    def _is_whole(self, column: Column) -> bool:
        """Whether the top-level column ``value`` has whole values, not a field of that name."""
        has_field = any(_WHOLE in map(str.lower, each.fields) for each in self.shape.branches)
        is_alone = column.holds is None and column.kind != RECORD and len(self.record.children) == 1
        return column.of == "" or (is_alone and self.shape.is_json and not has_field)

    def _slots(self) -> list[Slot]:
        slots = list(self._column_slots())
        has_others = self.record.children.keys() - {each.path[0] for each in slots}
        return [Slot(()), *slots] if self.name is None and has_others else slots

    def _column_slots(self) -> Iterator[Slot]:
        own, children = self._own, self.record.children
        if self.name is None:
            for name, each in children.items():
                is_unrecorded = each.holds is None and self.shape.is_union
                if _MEMBER.fullmatch(name) and (each.of == "" or is_unrecorded):
                    yield Slot((name,), True)
        has_records = any(each.fields for each in self.shape.branches)
        if own in children and children[own].holds == _UNION:
            yield from (Slot((own, name), True) for name in children[own].children)
        elif own in children and (self.name is not None or not has_records or self._is_whole(children[own])):
            yield Slot((own,))
        for name, each in children.items():
            if each.of and each.of.lower() == own.lower():
                yield Slot((name,))

    def _open(self) -> list[int]:
        """The branches whose route is not complete."""
        done = {number for number, route in self.routes.items() if route and route[-1][1].is_total}
        return [number for number in range(len(self.shape.branches)) if number not in done]

    def _is_taken(self, slot: Slot) -> bool:
        return any(slot == each for route in self.routes.values() for each, _ in route)

    def _by_name(self, slots: list[Slot]) -> None:
        for is_exact, slot in itertools.product((True, False), slots):
            holds = self._at(slot.path).holds or frozenset()
            for number in self._open():
                branch = self.shape.branches[number]
                if branch.name in _UNNAMED:  # outside a union, the order of the slots decides
                    is_match = bool(branch.name) and branch.name in holds and (slot.is_member or self._is_avro_union)
                elif is_exact:
                    is_match = branch.name in holds
                else:
                    names = set(map(_short, (branch.name, *branch.aliases)))
                    is_match = not self._is_taken(slot) and not names.isdisjoint(map(_short, holds))
                if is_match:
                    self._try(number, slot)

    def _by_adoption(self, slots: list[Slot]) -> None:
        unrecorded = [each for each in slots if self._at(each.path).holds is None]
        are_members = any(each.is_member for each in unrecorded)
        if self._is_avro_union or are_members:
            numbers, columns = self._open(), [self._at(each.path) for each in unrecorded]
            pairs = adopted([self.shape.branches[n] for n in numbers], columns, by_position=are_members)
            for number, index in pairs.items():
                self._try(numbers[number], unrecorded[index])

    def _by_type(self, slots: list[Slot]) -> None:
        for number, slot in itertools.product(self._open(), slots):
            column, branch = self._at(slot.path), self.shape.branches[number]
            is_shared = self.shape.is_json and column.holds == _JSON
            if number in self._open() and (is_shared or not self._is_taken(slot)) and self._may_take(branch, slot):
                self._try(number, slot)

    def _may_take(self, branch: Branch, slot: Slot) -> bool:
        """Whether a branch may share a slot with the branches of another name that it has held."""
        column = self._at(slot.path)
        if column.holds is None:
            return not slot.is_member and not self._is_avro_union
        if not self._is_avro_union and not slot.is_member and not column.of:
            is_nested_union = self.shape.is_union and self.name is not None
            return not (is_nested_union and branch.kind == RECORD and column.holds - _UNNAMED)  # else it was renamed
        return branch.name in _UNNAMED and column.holds - _JSON <= _UNNAMED

    def _in_new_slots(self, slots: list[Slot]) -> None:
        numbers, shape = self._open(), self.shape
        if not numbers:
            return
        if self.conflict is not None and not (shape.is_json and len(shape.branches) > 1):
            raise self.conflict
        if shape.is_json and len(numbers) > 1:
            slot = self._sibling(Column(SCALAR, pa.string(), holds=_JSON), slots)
            for number in numbers:
                self._try(number, slot)
            return
        for number in numbers:
            slot = self._new_slot(shape.branches[number], slots)
            self._try(number, slot)
            if number in self._open():
                raise self.conflict or SchemaConflictError(f"column {self._shown(slot.path)} cannot store the values")

    def _new_slot(self, branch: Branch, slots: list[Slot]) -> Slot:
        own = self.record.children.get(self._own)
        is_top = self.name is None
        if (is_top and self._is_avro_union) or (own is not None and own.holds == _UNION):
            within = () if is_top and self._is_avro_union else (self._own,)
            names = {each.lower() for each in self._at(within).children}
            name = next(name for n in itertools.count() if (name := f"member{n}") not in names)
            self._put((*within, name), replace(_blank(branch), of=None if within else ""))
            return Slot((*within, name), True)
        if is_top and branch.fields:
            return Slot(())
        return self._sibling(_blank(branch), slots)

    def _sibling(self, column: Column, slots: list[Slot]) -> Slot:
        own = self.record.children.get(self._own)
        if own is None:
            self._put((self._own,), replace(column, of=""))
            return Slot((self._own,))
        is_related = any(_are_related(each, self._at(slot.path)) for each in self.shape.branches for slot in slots)
        if not (is_related or self.is_related or any(self.routes.values()) or len(self.shape.branches) > 1):
            given = type_name(_blank(self.shape.branches[0]))
            raise SchemaConflictError(
                f"column {self._shown((self._own,))} is {type_name(own)} in the table and {given} in the schema"
            )
        if self.record.kind != RECORD:
            raise _NoRoomError
        base, names = f"{self._own}__{_suffix(column)}", {each.lower() for each in self.record.children}
        candidates = itertools.chain([base], (f"{base}_{n}" for n in itertools.count(2)))
        name = next(each for each in candidates if each.lower() not in names)
        self._put((name,), replace(column, of=self._own))
        return Slot((name,))

    def _try(self, number: int, slot: Slot) -> None:
        """Add the slot to the branch's route if it can hold any of its values."""
        branch, route = self.shape.branches[number], self.routes.setdefault(number, [])
        if any(slot == each for each, _ in route) or (not slot.path and not branch.fields):
            return
        try:
            found = self._fit(branch, self._at(slot.path), (*self.path, *slot.path))
        except _NoRoomError:
            self.is_related = True
        except SchemaConflictError as error:
            self.conflict = self.conflict or error
        else:
            if found is not None:
                column, how = found
                if column.holds in (None, NULL, frozenset()) or (branch.kind == RECORD and column.holds != _JSON):
                    column = replace(column, holds=(column.holds or frozenset()) - NULL | {branch.name})
                if self.name is None and len(slot.path) == 1 and (slot.is_member or branch.fields):
                    column = replace(column, of=column.of or "")
                self._put(slot.path, column)
                route.append((slot, how))

    def _fit(self, branch: Branch, column: Column, path: Path) -> tuple[Column, Conversion] | None:
        is_text = column.holds is not None and column.holds >= _JSON
        if is_text or branch.kind == JSON_TEXT:
            fits = is_text and (branch.kind == JSON_TEXT or self.shape.is_json)
            return (column, Conversion(as_text if self.shape.is_json else None)) if fits else None
        if branch.kind == RECORD and column.kind == RECORD:
            return self._fit_fields(branch, column, path)
        if branch.item is not None and column.kind == (ARRAY if branch.kind == ARRAY else MAP):
            if column.kind == MAP and (column.type is None or stored(branch.type) != stored(column.type)):
                return None
            site = _Site(column, ITEM, branch.item, path, self.holds_json)
            store = site.place()
            return site.record, Conversion(ItemsConverter(column.kind, store))
        if column.kind != SCALAR or column.type is None:
            return None
        if branch.kind == RECORD:
            fits = not branch.fields and (
                column.unit == _NO_FIELDS or (column.holds, column.type) == (None, pa.bool_())
            )
            return (replace(column, unit=_NO_FIELDS), Conversion(lambda _: True)) if fits else None
        if branch.kind != SCALAR or (
            column.unit not in ("", branch.unit) and (branch.unit or column.unit == _NO_FIELDS)
        ):
            return None
        how = conversion(branch.type, column.type, is_json=self.shape.is_json)
        return None if how is None else (replace(column, unit=column.unit or branch.unit), how)

    def _fit_fields(self, branch: Branch, column: Column, path: Path) -> tuple[Column, Conversion]:
        if len({name.lower() for name in branch.fields}) < len(branch.fields):
            raise SchemaConflictError(f"field names differ only in case: {', '.join(branch.fields)}")
        if len({column.name_for(name).lower() for name in branch.fields}) < len(branch.fields):
            raise SchemaConflictError("a reserved field name, with '_' added, is the name of another field")
        stores = []
        for name, shape in branch.fields.items():
            site = _Site(column, column.name_for(name), shape, path, self.holds_json)
            stores.append((name, shape.default, site.place()))
            column = site.record
        return column, Conversion(RecordConverter(stores))

    def _at(self, path: Path) -> Column:
        column = self.record
        for name in path:
            column = column.children[name]
        return column

    def _put(self, path: Path, column: Column) -> None:
        for depth in reversed(range(len(path))):
            column = self._at(path[:depth]).with_child(path[depth], replace(column, is_used=True))
        self.record = column

    def _shown(self, path: Path) -> str:
        return ".".join((*self.path, *path))


def _blank_for(shape: Shape) -> Column:
    if shape.is_untyped or not shape.branches:  # Parquet has no null type
        return Column(SCALAR, pa.string(), holds=_JSON if shape.is_untyped else NULL)
    return _blank(shape.branches[0]) if len(shape.branches) == 1 else Column(RECORD, holds=_UNION)


def _blank(branch: Branch) -> Column:
    """A new column for a branch. Fitting the branch to it adds its children."""
    holds = frozenset({branch.name})
    if branch.kind == JSON_TEXT:
        return Column(SCALAR, pa.string(), holds=_JSON | holds - {""})
    if branch.kind == RECORD:  # Parquet has no struct without fields
        return Column(RECORD, holds=holds) if branch.fields else Column(SCALAR, pa.bool_(), {}, holds, _NO_FIELDS)
    return Column(branch.kind, None if branch.kind == ARRAY else stored(branch.type), {}, holds, branch.unit)


def _are_related(branch: Branch, column: Column) -> bool:
    """Whether a branch that does not fit a column is a widening of it, not a different type."""
    if branch.kind == JSON_TEXT or (column.holds or frozenset()) & (_JSON | NULL):
        return True
    if branch.unit == DIGITS:
        return column.kind == SCALAR and column.type is not None and are_related(pa.int64(), column.type)
    if column.unit == DIGITS and branch.kind == SCALAR and are_related(branch.type, pa.int64()):
        return True
    if branch.kind in (RECORD, MAP):
        return column.kind in (RECORD, MAP) or column.unit == _NO_FIELDS
    return branch.kind == column.kind == SCALAR and column.type is not None and are_related(branch.type, column.type)


def _short(name: str) -> str:
    return name.rpartition(".")[2]


def type_name(column: Column) -> str:
    if column.kind != SCALAR or column.type is None:
        return {RECORD: "struct", SCALAR: "another type"}.get(column.kind, column.kind)
    return str(spark_type(column.type).simpleString())


def _suffix(column: Column) -> str:
    holds = column.holds or frozenset()
    if holds >= _JSON:
        return "json"
    name = _short(min(holds - _UNNAMED, default="")) or column.unit or type_name(column).partition("(")[0]
    return re.sub(r"\W+", "_", name).strip("_")


def adopted(branches: Sequence[Branch], columns: Sequence[Column], *, by_position: bool) -> dict[int, int]:
    """The index of a column for each index of a branch that has one.

    With `by_position` the columns are members that were filled by position. They remain so unless the types show
    that the union has changed. Otherwise a branch and a column are paired only if each is the other's one best match.
    """
    scores = [[_likeness(branch, column) for column in columns] for branch in branches]
    is_unchanged = len(branches) == len(columns) and all(_UNLIKE < row[n] == max(row) for n, row in enumerate(scores))
    if by_position and is_unchanged:
        return {n: n for n in range(len(branches))}
    return {
        number: index
        for number, row in enumerate(scores)
        for index, score in enumerate(row)
        if score > _UNLIKE and _is_best(score, row) and _is_best(score, [each[index] for each in scores])
    }


def _is_best(score: int, scores: list[int]) -> bool:
    return sum(each >= score for each in scores) == 1


def _likeness(branch: Branch, column: Column) -> int:
    if branch.kind == RECORD and not branch.fields:
        return _SAME if str(column.type) == "bool" else _UNLIKE
    if branch.kind != column.kind:
        return _UNLIKE
    if branch.kind == RECORD:
        given, found = ({name.lower() for name in names} for names in (branch.fields, column.children))
        return _SAME if given == found else _SIMILAR if given < found or given > found else _UNLIKE
    if ITEM in column.children:
        return _SAME
    return _SAME if column.type is not None and stored(branch.type) == stored(column.type) else _UNLIKE
