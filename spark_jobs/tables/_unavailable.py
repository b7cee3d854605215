"""Finds the values that a change event lacks, such as PostgreSQL's unchanged TOAST values, in the rows before it."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Sequence
from typing import NamedTuple

from odradek.spark_jobs.tables._change_events import CREATE, DELETE, SNAPSHOT


class Version(NamedTuple):
    """A stored row or an event."""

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
        found[name] = [known[at] for at in range(len(versions))]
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
