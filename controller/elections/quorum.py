"""Whether a set of replicas satisfies `min.insync.replicas`. The leader and the controller both ask here.

*Siblings* are brokers on one machine (`odradek server --processes`). They lose their unsynced records together, so a
set of replicas must span as many machines as it must have members. Both numbers are capped by the assignment.

An assignment that has siblings before any reassignment requires one machine fewer than it has. Otherwise the restart
of a machine would stop writes that the same assignment takes when only brokers are counted. Elections have no such
exception, since a clean restart leaves no log in doubt.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

DEFAULT_REPLICAS = 3
"""Without `default.replication.factor`, a topic gets a replica on each machine, up to this many."""


class Machines(NamedTuple):
    """The machines of an assignment that has siblings."""

    by_replica: tuple[tuple[int, int], ...]
    most_required: int


def machines_of(replicas: Collection[int], adding: Collection[int], machine_of: Mapping[int, int]) -> Machines | None:
    """Return the machines of an assignment, or None if no two replicas share one.

    A broker that `machine_of` lacks is a machine of its own.
    """
    if not machine_of:
        return None
    placed = {each: machine_of.get(each, each) for each in replicas}
    if (most := len(set(placed.values()))) == len(placed):
        return None
    settled = [machine for each, machine in placed.items() if each not in adding]
    if len(set(settled)) < len(settled):
        most = max(1, len(set(settled)) - 1)
    return Machines(tuple(placed.items()), most)


def settled_machines(replicas: Iterable[int], adding: Collection[int], machine_of: Mapping[int, int]) -> int:
    """Returns the number of machines of an assignment, without the replicas that a reassignment is adding."""
    return len({machine_of.get(each, each) for each in replicas if each not in adding})


def default_min_isr(machines: int) -> int:
    """Return the default of `min.insync.replicas`: 2 if a third machine can restart meanwhile, and otherwise 1."""
    return 2 if machines >= DEFAULT_REPLICAS else 1


def settled_min_isr(min_isr: int, replicas: Collection[int], adding: Collection[int]) -> int:
    """Returns `min_isr`, capped so that the replicas which a reassignment is adding do not raise the required ISR."""
    return min(min_isr, len(replicas) - len(adding)) if adding else min_isr


def spanned(members: Iterable[int], machines: Machines | None) -> int:
    """Returns the number of machines on which these replicas are."""
    machine_of = {} if machines is None else dict(machines.by_replica)
    return len({machine_of.get(each, each) for each in members})


def suffice(members: Collection[int], min_isr: int, assigned: int, machines: Machines | None) -> bool:
    """Whether a partition with `assigned` replicas can commit with these `members` alone.

    A replica on a full, slow or stalled disk steps back only if the other members of its ISR suffice. Each caller
    passes those that its kind of trouble has not reached.
    """
    return spare(members, min_isr, assigned, machines) >= 0


def spare(members: Collection[int], min_isr: int, assigned: int, machines: Machines | None) -> int:
    """Returns how many of `members` can leave before they are too few. It is negative if they are too few already."""
    brokers = len(members) - min(min_isr, assigned)
    if machines is None or (required := min(min_isr, machines.most_required)) == 1:
        return brokers
    return min(brokers, spanned(members, machines) - required)
