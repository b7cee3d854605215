"""Znodes that Kafka does not have, and that hold only while every controller maintains them.

| znode                        | meaning                                                              |
|------------------------------|----------------------------------------------------------------------|
| `/brokers/absent/ID`         | No controller has told broker ID anything since the znode was made.  |

Each has the epoch of the last controller. One with an earlier epoch has seen a controller of another release, which
may have made it untrue.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from odradek.controller.zk.ops import Create, Delete, SetData, Stat
from odradek.controller.zk.znodes.access import ZnodeAccess

ABSENT: Final = "/brokers/absent"


def write_notes(zk: ZnodeAccess, parent: str, names: Iterable[str], epoch: int, fence: int) -> dict[str, Stat]:
    """Creates the notes that are missing, and returns the stat of each."""
    ordered = list(names)
    zk.create_recursive(parent, fail_if_exists=False)
    zk.fenced([Create(f"{parent}/{name}", _stamp(epoch)) for name in ordered], fence)
    return {name: stat for name, (_, stat) in _read(zk, parent, ordered).items()}


def take_over_notes(zk: ZnodeAccess, parent: str, wanted: Container[str], epoch: int, fence: int) -> dict[str, Stat]:
    """Returns the `wanted` notes that the previous controller has maintained, and deletes all others."""
    found = _read(zk, parent, zk.children(parent, watch=False))
    kept = {name: stat for name, (data, stat) in found.items() if name in wanted and data == _stamp(epoch - 1)}
    delete_notes(zk, parent, sorted(found.keys() - kept.keys()), fence)
    zk.fenced([SetData(f"{parent}/{name}", _stamp(epoch)) for name in kept], fence)
    return kept


def delete_notes(zk: ZnodeAccess, parent: str, names: Iterable[str], fence: int) -> None:
    if deletions := [Delete(f"{parent}/{name}") for name in names]:
        zk.fenced(deletions, fence)


def _read(zk: ZnodeAccess, parent: str, names: list[str]) -> dict[str, tuple[bytes | None, Stat]]:
    found = zip(names, zk.read_all([f"{parent}/{name}" for name in names]), strict=True)
    return {name: znode for name, znode in found if znode is not None}


def _stamp(epoch: int) -> bytes:
    return b"%d" % epoch
