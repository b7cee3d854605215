"""Keeps the replicas of new partitions off brokers whose disks are full."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from itertools import chain

from odradek.timer.chance import Chance


def avoid_full_brokers(
    assignment: dict[int, list[int]],
    racks: Mapping[int, str | None],
    machines: Mapping[int, int],
    full: Collection[int],
    chance: Chance,
) -> None:
    """Move each replica on a full broker to one with room, if its partition then spans as many racks and machines.

    A full replica that has to stay is not the preferred leader, unless all are full. `racks` has every live broker.
    """
    roomy = sorted((each for each in sorted(racks) if each not in full), key=lambda _: chance.random())
    load = Counter(chain.from_iterable(assignment.values()))
    leads = Counter(replicas[0] for replicas in assignment.values())

    def spans_as_much(replicas: list[int], old: int, new: int) -> bool:
        changed = [new if each == old else each for each in replicas]
        places = racks.__getitem__, lambda broker: machines.get(broker, broker)
        return all(len(set(map(place, changed))) >= len(set(map(place, replicas))) for place in places)

    for replicas in assignment.values():
        leader = replicas[0]
        for index, old in enumerate(replicas):
            able = (each for each in roomy if each not in replicas and spans_as_much(replicas, old, each))
            if old in full and (new := min(able, key=load.__getitem__, default=None)) is not None:
                replicas[index] = new
                load[new] += 1
        if leader in full:
            leader = min(replicas, key=lambda each: (each in full, leads[each] * (each not in full)))
            replicas.sort(key=lambda each: each != leader)
            leads[leader] += 1
