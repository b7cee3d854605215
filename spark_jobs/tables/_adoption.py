"""Matches the branches of a union to columns whose meaning an earlier release did not record."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.spark_jobs.schemas._shapes import RECORD, Branch
from odradek.spark_jobs.tables._layout import ITEM, Column
from odradek.spark_jobs.tables._scalars import stored

_UNLIKE, _SIMILAR, _SAME = range(3)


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
