"""Finds the values that change events lack, among the earlier versions of their rows. Spark is not involved."""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Collection, Mapping, Sequence
from datetime import UTC
from typing import Any, NamedTuple

import pyarrow as pa

from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.debezium.change_events import CREATE, DELETE, REJECTED, SNAPSHOT
from odradek.spark_jobs.tables.keys.identities import ID

CHANGE, ROLE = f"{c.PREFIX}change", f"{ID}_role"
KEPT = f"{c.PREFIX}kept"
"""For each column that a row has from an earlier event, that event's `Version.rank`."""
REMEMBERED, MOVED, STORED, EVENT, MOVING, REFUSED = range(6)
"""Where a version is from. `MOVING` deletes the old key of a row whose key changes; `MOVED` did so earlier."""
_HIGHEST_RANK = "~"
_Pairs = Sequence[tuple[str, str]] | None
_Origins = dict[str, list[int | None]]


class Version(NamedTuple):
    """A stored row or an event, which may be a rejected one."""

    identity: str
    op: str
    position: str | None
    unavailable: Collection[str]
    rank: str = ""
    """Its time and position, as text that sorts in their order. Empty if the time is unknown."""
    kept: Mapping[str, str] = {}


def fill(versions: pa.Table, fields: Mapping[str, str]) -> pa.Table:
    """The events, complete as far as possible. `fields` has the field of each value column, in lower case.

    The events of one row may be read in any order if they are in different partitions. So the result also has, as
    `REMEMBERED`, each row whose new key has not appeared yet, and, as `STORED`, each stored row that a late event
    has completed or corrected.
    """
    versions = versions.take(_order(versions))
    identities, roles, changes, kept = (versions.column(name).to_pylist() for name in (ID, ROLE, CHANGE, KEPT))
    every = list(map(_version, identities, roles, changes, kept))
    found, previous = _without_nulls(origins(every), versions, fields), _previous(every)
    for at, change in enumerate(changes):
        names = dict.fromkeys([*change["unavailable"], *dict(kept[at] or ())])
        sources = {name: found[name.lower()][at] for name in names}
        change["unavailable"] = [name for name, source in sources.items() if source is None]
        known = ((name, every[source]) for name, source in sources.items() if source is not None)
        kept[at] = [(name, source.kept.get(name.lower(), source.rank)) for name, source in known] or None

    def is_news(at: int) -> bool:
        return bool(roles[at] >= EVENT or _lowered(kept[at]) != every[at].kept)

    created = {each.position for each in every if each.op == CREATE}
    results = []
    for at, (each, role, old) in enumerate(zip(every, roles, previous, strict=True)):
        if role in (EVENT, MOVING) or (role == STORED and is_news(at)):
            results.append((at, min(role, EVENT)))
        if old is not None and each.position not in created and (role == MOVING or (role == MOVED and is_news(old))):
            results.append((old, REMEMBERED))
    columns = {name: versions.column(name) for name in versions.column_names}
    for name in columns.keys() & {name for name, field in fields.items() if field in found}:
        columns[name] = columns[name].take(pa.array(found[fields[name]], pa.int64()))
    for name, values in ((CHANGE, changes), (KEPT, kept)):
        columns[name] = pa.array(values, versions.schema.field(name).type)
    chosen = pa.table(columns).take(pa.array([at for at, _ in results], pa.int64()))
    return chosen.set_column(chosen.column_names.index(ROLE), ROLE, pa.array([role for _, role in results], pa.int32()))


def _without_nulls(found: _Origins, versions: pa.Table, fields: Mapping[str, str]) -> _Origins:
    """Return the origins with None for each version that has null in that field.

    A placeholder never stands for null. A version that has null may be from before its column was renamed.
    """
    has_value: dict[str, set[int | None]] = {field: set() for field in found}
    for name in versions.column_names:
        if fields.get(name) in found:
            has_value[fields[name]].update(itertools.compress(itertools.count(), versions[name].is_valid().to_pylist()))
    return {field: [at if at in has_value[field] else None for at in sources] for field, sources in found.items()}


def _version(identity: str, role: int, change: Mapping[str, Any], kept: _Pairs) -> Version:
    lacking = {name.lower() for name in change["unavailable"]}
    rank = _rank(change) or (_HIGHEST_RANK if role == REFUSED else "")  # it may have replaced any kept value
    has = {name: each for name, each in _lowered(kept).items() if name not in lacking}
    return Version(identity, change["op"], change["position"], lacking, rank, has)


def _lowered(kept: _Pairs) -> dict[str, str]:
    return {name.lower(): rank for name, rank in kept or ()}


def _rank(change: Mapping[str, Any]) -> str:
    if change["time"] is None:
        return ""
    return f"{change['time'].astimezone(UTC):%Y-%m-%dT%H:%M:%S.%fZ} {change['position'] or ''}"


def _order(versions: pa.Table) -> list[int]:
    """The versions of each identity. Each partition has its earlier versions first; ranks interleave them."""
    names = (ID, c.PARTITION, c.OFFSET, ROLE, CHANGE)
    identities, partitions, offsets, roles, changes = (versions.column(name).to_pylist() for name in names)

    def place(at: int) -> tuple[Any, ...]:
        lacking = len(changes[at]["unavailable"])  # of two copies of a version, the fuller one counts
        return identities[at], partitions[at], roles[at] >= EVENT, offsets[at], roles[at], -lacking

    def is_read_again(at: int, first: int) -> bool:
        """Whether a remembered version is at or after the batch's first event, and so is being read again.

        What is remembered outlives a rollback whose history has expired.
        """
        return bool(offsets[at] >= offsets[first] and _rank(changes[at]) >= _rank(changes[first]))

    def ranked(line: list[int]) -> list[tuple[str, int]]:
        """Pair each version of a line with its rank. A version without a time has the rank of its neighbour."""
        if events := [at for at in line if roles[at] >= EVENT]:
            line = [at for at in line if roles[at] >= STORED or not is_read_again(at, events[0])]
        ranks = [_rank(changes[at]) for at in line]
        rank = next(filter(None, ranks), "")
        return [(rank := own or rank, at) for own, at in zip(ranks, line, strict=True)]

    order: list[int] = []
    for _, own in itertools.groupby(sorted(range(versions.num_rows), key=place), identities.__getitem__):
        lines = [ranked(list(line)) for _, line in itertools.groupby(own, partitions.__getitem__)]
        order += [at for _, at in heapq.merge(*lines, key=lambda pair: pair[0])]
    return order


def origins(versions: Sequence[Version]) -> _Origins:
    """For each column that a version lacks or has kept, the index of the version with each one's value, or None.

    The versions of one identity must be adjacent and in order. A kept value yields to a version of a higher rank.
    """
    previous = _previous(versions)
    found: _Origins = {}
    for name in {name for each in versions for name in (*each.unavailable, *each.kept)}:
        known: dict[int | None, int | None] = {None: None}
        known |= {at: at for at, each in enumerate(versions) if name not in each.unavailable and name not in each.kept}
        ranks = [each.kept.get(name, each.rank) for each in versions]
        for start in range(len(versions)):
            chain: list[int] = []
            at: int | None = start
            while at is not None and at not in known:
                known[at] = None  # ends a cycle
                chain.append(at)
                at = previous[at]
            source = known[at]
            for at in reversed(chain):
                if name in versions[at].kept and (source is None or ranks[source] <= ranks[at]):
                    source = at
                known[at] = source
        lost = {at for at, each in enumerate(versions) if each.op == REJECTED and name not in each.kept}
        found[name] = [None if known[at] in lost else known[at] for at in range(len(versions))]
    return found


def _previous(versions: Sequence[Version]) -> list[int | None]:
    """The version that each one changes.

    A change of the primary key is a delete and a create at the same position, so that create continues the deleted
    row. A connector that restarts may send both again; the deleted row is then gone or newer than the change.
    """
    previous: list[int | None] = [None]
    for at, (first, second) in enumerate(itertools.pairwise(versions)):
        previous.append(at if first.identity == second.identity and first.op != DELETE else None)
    deleted: dict[str, dict[str, int]] = {}
    for each, old in zip(versions, previous, strict=False):
        if each.op == DELETE and each.position and old is not None and not _is_from(versions[old], each):
            deleted.setdefault(each.position, {}).setdefault(each.identity, old)
    for at, each in enumerate(versions):
        if each.op == CREATE:
            own, rows = previous[at], list(deleted.get(each.position or "", {}).values())
            is_repeated = own is not None and _is_from(versions[own], each)
            previous[at] = rows[0] if len(rows) == 1 else own if is_repeated else None
    return previous


def _is_from(version: Version, change: Version) -> bool:
    """Whether a version is from the position of a change or a later one.

    A snapshot's position may be ahead of later changes, and so may one from before the database was restored.
    """
    if version.op == SNAPSHOT or version.rank < change.rank:
        return False
    return bool(version.position and change.position and version.position >= change.position)
