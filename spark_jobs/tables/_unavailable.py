"""Finds the values that change events lack, among the earlier versions of their rows. Spark is not involved."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa

from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables._change_events import CREATE, DELETE, REJECTED, SNAPSHOT
from odradek.spark_jobs.tables._identities import ID

CHANGE, ROLE = f"{c.PREFIX}change", f"{ID}_role"
REMEMBERED, STORED, EVENT, MOVING, REFUSED = range(5)
"""Where a version is from. `MOVING` is the event that deletes the old key of a row whose key changes."""


def fill(versions: pa.Table, fields: Mapping[str, str]) -> pa.Table:
    """The events, complete as far as possible. `fields` has the field of each value column, in lower case.

    The two events of a change of the key may be in different batches. So the result also has, as `REMEMBERED`, each
    row whose new key has not appeared yet, and, as `STORED`, each stored row that its old key has now completed.
    """
    versions = versions.take(_order(versions))
    identities, roles, changes = (versions.column(name).to_pylist() for name in (ID, ROLE, CHANGE))
    every = [
        Version(identity, each["op"], each["position"], {name.lower() for name in each["unavailable"]})
        for identity, each in zip(identities, changes, strict=True)
    ]
    found, previous = origins(every), _previous(every)
    created = {each.position for each in every if each.op == CREATE}
    results = []
    for at, (each, role) in enumerate(zip(every, roles, strict=True)):
        sources = (found[name][at] for name in each.unavailable)
        if role in (EVENT, MOVING):
            results.append((at, EVENT))
        elif role == STORED and any(source is not None and identities[source] != each.identity for source in sources):
            results.append((at, STORED))
        if role == MOVING and each.position not in created and (old := previous[at]) is not None:
            results.append((old, REMEMBERED))
        changes[at]["unavailable"] = [name for name in changes[at]["unavailable"] if found[name.lower()][at] is None]
    columns = {name: versions.column(name) for name in versions.column_names}
    for name in columns.keys() & {name for name, field in fields.items() if field in found}:
        columns[name] = columns[name].take(pa.array(found[fields[name]], pa.int64()))
    columns[CHANGE] = pa.array(changes, versions.schema.field(CHANGE).type)
    chosen = pa.table(columns).take(pa.array([at for at, _ in results], pa.int64()))
    return chosen.set_column(chosen.column_names.index(ROLE), ROLE, pa.array([role for _, role in results], pa.int32()))


def _order(versions: pa.Table) -> list[int]:
    """For each identity and partition the earlier versions, then the batch's. A partition ranks by its first one."""
    columns = (versions.column(name).to_pylist() for name in (ID, c.PARTITION, c.OFFSET, ROLE, CHANGE))
    rows = list(zip(*columns, strict=True))
    starts: dict[tuple[str, int], tuple[float, str]] = {}
    for identity, partition, _, _, change in rows:
        if change["time"] is not None:
            start = (change["time"].timestamp(), change["position"] or "")
            starts[identity, partition] = min(start, starts.get((identity, partition), start))
    ranks = [(each[0], starts.get(each[:2], ()), each[1], each[3] >= EVENT, each[2], each[3]) for each in rows]
    return sorted(range(len(rows)), key=ranks.__getitem__)


class Version(NamedTuple):
    """A stored row or an event, which may be a rejected one."""

    identity: str
    op: str
    position: str | None
    unavailable: Collection[str]


def origins(versions: Sequence[Version]) -> dict[str, list[int | None]]:
    """For each column that a version lacks, the index of the version with each one's value; None if there is none.

    The versions of one identity must be adjacent and in order.
    """
    previous = _previous(versions)
    found: dict[str, list[int | None]] = {}
    for name in {name for each in versions for name in each.unavailable}:
        known: dict[int | None, int | None] = {None: None}
        known |= {at: at for at, each in enumerate(versions) if name not in each.unavailable}
        for start in range(len(versions)):
            chain: list[int] = []
            at: int | None = start
            while at is not None and at not in known:
                known[at] = None  # ends a cycle
                chain.append(at)
                at = previous[at]
            known |= dict.fromkeys(chain, known[at])
        origin = (known[at] for at in range(len(versions)))
        found[name] = [None if at is None or versions[at].op == REJECTED else at for at in origin]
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
        if each.op == DELETE and each.position and old is not None and not _is_from(versions[old], each.position):
            deleted.setdefault(each.position, {}).setdefault(each.identity, old)
    for at, each in enumerate(versions):
        if each.op == CREATE:
            own, rows = previous[at], list(deleted.get(each.position or "", {}).values())
            is_repeated = own is not None and _is_from(versions[own], each.position)
            previous[at] = rows[0] if len(rows) == 1 else own if is_repeated else None
    return previous


def _is_from(version: Version, position: str | None) -> bool:
    """Whether a version is from that position or a later one. A snapshot's may be ahead of later changes."""
    return bool(version.op != SNAPSHOT and version.position and position and version.position >= position)
