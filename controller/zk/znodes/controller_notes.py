"""Znodes that Kafka does not have, and that hold only while every controller maintains them.

| znode                        | meaning                                                              |
|------------------------------|----------------------------------------------------------------------|
| `/brokers/absent/ID`         | No controller has told broker ID anything since the znode was made.  |
| `/brokers/young/TOPIC_ID`    | The topic got too few replicas by default, and nobody has moved one. |

Each has the epoch of the last controller. One with an earlier epoch has seen a controller of another release, which
may have made it untrue. A note that a broker has written is empty until a controller claims it.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from odradek.controller.zk.ops import Create, Delete, SetData, Stat
from odradek.controller.zk.znodes.access import ZnodeAccess

ABSENT: Final = "/brokers/absent"
YOUNG: Final = "/brokers/young"


def write_notes(zk: ZnodeAccess, parent: str, names: Iterable[str], epoch: int, fence: int) -> dict[str, Stat]:
    """Creates the notes that are missing, and returns the stat of each."""
    ordered = list(names)
    zk.create_recursive(parent, fail_if_exists=False)
    zk.fenced([Create(f"{parent}/{name}", _stamp(epoch)) for name in ordered], fence)
    return {name: stat for name, (_, stat) in _read(zk, parent, ordered).items()}


def claim_notes(zk: ZnodeAccess, parent: str, names: Iterable[str], epoch: int, fence: int) -> dict[str, Stat]:
    """Writes this controller's epoch into those of the notes that exist, and returns the stat of each."""
    found = {name: stat for name, (_, stat) in _read(zk, parent, list(names)).items()}
    if found:
        zk.fenced([SetData(f"{parent}/{name}", _stamp(epoch)) for name in found], fence)
    return found


def take_over_notes(
    zk: ZnodeAccess, parent: str, wanted: Container[str], epoch: int, fence: int, new: Container[str] = ()
) -> dict[str, Stat]:
    """Claims the `wanted` notes that the previous controller has maintained or that are `new`, and deletes the rest."""
    found = _read(zk, parent, zk.children(parent, watch=False))
    kept = [name for name, (data, _) in found.items() if name in wanted and (data == _stamp(epoch - 1) or name in new)]
    delete_notes(zk, parent, sorted(found.keys() - set(kept)), fence)
    return claim_notes(zk, parent, kept, epoch, fence)


def delete_notes(zk: ZnodeAccess, parent: str, names: Iterable[str], fence: int) -> None:
    if deletions := [Delete(f"{parent}/{name}") for name in names]:
        zk.fenced(deletions, fence)


def _read(zk: ZnodeAccess, parent: str, names: list[str]) -> dict[str, tuple[bytes | None, Stat]]:
    found = zip(names, zk.read_all([f"{parent}/{name}" for name in names]), strict=True)
    return {name: znode for name, znode in found if znode is not None}


def _stamp(epoch: int) -> bytes:
    return b"%d" % epoch
