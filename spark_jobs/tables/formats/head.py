"""Finds the offsets of the job's latest commit in the history of a table."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from odradek.spark_jobs.connector.offsets.position import Position

_OFFSETS, _STATE, _AFTER, _ATTEMPT = "odradek.offsets", "odradek.state", "odradek.after", "odradek.attempt"
_FIRST_PAGE, _PAGE_GROWTH = 16, 16
LOST = "(lost)"
"""In place of the marker of a commit that is known to be the job's."""


@dataclass(frozen=True, slots=True)
class Head:
    """A table's current version or snapshot id, and its offsets unless the history no longer has them."""

    version: int | None
    position: Position | None = None
    state: Mapping[str, Any] = field(default_factory=dict)
    """Whatever else the job has to remember with the offsets."""
    is_rolled_back: bool = False
    """Whether the offsets are missing because the table was rolled back to a version without any."""
    base: int | None = field(default=None, compare=False)
    """The version at which the offsets last changed. Other commits, such as compactions, leave it as it is."""
    stray: int | None = None
    """The version of the job's latest commit, if that does not continue the commit before it."""


def marker(position: Position, state: Mapping[str, Any], after: Head | None = None, attempt: str = "") -> str:
    """The text that a commit carries. ``after`` is the head that it continues."""
    link = {} if after is None else {_AFTER: _digest(after.position), _ATTEMPT: attempt}
    return json.dumps({_OFFSETS: replace(position, query_start=None).to_json(), _STATE: state, **link})


def _digest(position: Position | None) -> str:
    return "" if position is None else hashlib.sha256(json.dumps(position.to_json()).encode()).hexdigest()[:16]


def is_marker(text: str | None) -> bool:
    return text is not None and text.startswith(f'{{"{_OFFSETS}"')


def _head(version: int | None, marked: Sequence[tuple[int, str]], base: int | None, is_whole: bool) -> Head:
    """Build a `Head` from the job's commits, newest first. ``is_whole`` says that the table has had no earlier ones."""
    found = json.loads(marked[0][1])
    before = Position.parse(json.loads(marked[1][1])[_OFFSETS]) if marked[1:] else None
    is_stray = _AFTER in found and (is_whole or before is not None) and found[_AFTER] != _digest(before)
    position = Position.parse(found[_OFFSETS])
    return Head(version, position, found[_STATE], base=base, stray=marked[0][0] if is_stray else None)


def delta_head(latest: Callable[[int], Sequence[Any]]) -> Head:
    """The head of a Delta Lake table. ``latest`` returns up to that many rows of its history, newest first."""
    limit = _FIRST_PAGE
    while True:
        commits = latest(limit)
        line, version = _delta_line(commits), commits[0]["version"]
        marked = [(each["version"], each["userMetadata"]) for each in line if is_marker(each["userMetadata"])]
        if len(marked) > 1 or len(commits) < limit:
            break
        limit *= _PAGE_GROWTH
    restores, is_whole = [each["version"] for each in line if each["operation"] == "RESTORE"], line[-1]["version"] == 0
    base = max([*restores, *(number for number, _ in marked)], default=0 if is_whole else version)
    return _head(version, marked, base, is_whole) if marked else Head(version, None, {}, bool(restores), base)


def _delta_line(commits: Sequence[Any]) -> list[Any]:
    """The commits that made the current version, newest first, as far as they are known without a gap."""
    line, wanted = [], commits[0]["version"]
    for commit in commits:
        if commit["version"] == wanted:
            line.append(commit)
            wanted = _restored(commit, commits) if commit["operation"] == "RESTORE" else wanted - 1
    return line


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
    line: dict[int, Any] = {}
    ancestor = current
    while ancestor is not None and ancestor in by_id:
        parent, line[ancestor] = by_id.pop(ancestor)
        if line[ancestor] == LOST:
            break
        ancestor = parent
    if marked := [(number, text) for number, text in line.items() if is_marker(text)]:
        return _head(current, marked, marked[0][0], is_whole=ancestor is None)
    if ancestor in line:
        return Head(current, base=ancestor)
    # A tag may keep an older commit of the job, but only a rollback leaves later ones behind.
    has_fork = any(parent in line for parent, _ in by_id.values())
    return Head(current, is_rolled_back=has_fork and any(is_marker(text) for _, text in by_id.values()))
