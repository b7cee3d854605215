"""Finds the offsets of the job's latest commit in the history of a table."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from odradek.spark_jobs.position import Position

_OFFSETS, _STATE = "odradek.offsets", "odradek.state"
_FIRST_PAGE, _PAGE_GROWTH = 4, 32


@dataclass(frozen=True, slots=True)
class Head:
    """A table's current version or snapshot id, and its offsets unless the history no longer has them."""

    version: int | None
    position: Position | None = None
    state: Mapping[str, Any] = field(default_factory=dict)
    """Whatever else the job has to remember with the offsets."""
    is_rolled_back: bool = False
    """Whether the offsets are missing because the table was rolled back to a version without any."""


def marker(position: Position, state: Mapping[str, Any]) -> str:
    """The text that a commit carries."""
    return json.dumps({_OFFSETS: Position(position.offsets, position.topic_ids).to_json(), _STATE: state})


def _marked(version: int | None, text: str | None) -> Head | None:
    if text is None or not text.startswith(f'{{"{_OFFSETS}"'):
        return None
    found = json.loads(text)
    return Head(version, Position.parse(found[_OFFSETS]), found[_STATE])


def delta_head(latest: Callable[[int], Sequence[Any]]) -> Head:
    """The head of a Delta Lake table. ``latest`` returns up to that many rows of its history, newest first."""
    limit = _FIRST_PAGE
    while True:
        commits = latest(limit)
        wanted, is_restored = commits[0]["version"], False
        for commit in commits:
            if commit["version"] > wanted:
                continue
            if commit["version"] < wanted:
                return Head(commits[0]["version"], is_rolled_back=is_restored)
            if head := _marked(commits[0]["version"], commit["userMetadata"]):
                return head
            is_restored |= commit["operation"] == "RESTORE"
            wanted = _restored(commit, commits) if commit["operation"] == "RESTORE" else wanted - 1
        if len(commits) < limit:
            return Head(commits[0]["version"], is_rolled_back=is_restored)
        limit *= _PAGE_GROWTH


def _restored(restore: Any, commits: Sequence[Any]) -> int:
    """The version that a RESTORE returned to; -1 if it is not among the commits."""
    parameters = restore["operationParameters"]
    if parameters.get("version") is not None:
        return int(parameters["version"])
    earlier = (each for each in commits if each["version"] < restore["version"])
    return max((each["version"] for each in earlier if each["millis"] <= restore["restored_millis"]), default=-1)


def iceberg_head(current: int | None, snapshots: Iterable[Sequence[Any]]) -> Head:
    """The head of an Iceberg table, from the id, parent id and marker of each snapshot. Only ancestors count."""
    by_id = {number: (parent, text) for number, parent, text in snapshots}
    ancestor, ancestors = current, set()
    while ancestor in by_id:
        ancestors.add(ancestor)
        ancestor, text = by_id.pop(ancestor)
        if head := _marked(current, text):
            return head
    # A tag may keep an older commit of the job, but only a rollback leaves later ones behind.
    has_fork = any(parent in ancestors for parent, _ in by_id.values())
    return Head(current, is_rolled_back=has_fork and any(_marked(current, text) for _, text in by_id.values()))
