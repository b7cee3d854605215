"""New replicas avoid brokers whose disks are full."""

from collections import Counter
from random import Random

import pytest

from odradek.controller.topics.placement import assign_replicas, avoid_full_brokers
from odradek.platform.chance import SeededChance


def place(racks, factor, full, machines=None, seed=0):
    """Returns the replicas of 24 partitions, without and with regard to the full brokers."""
    chance = SeededChance(seed)
    assignment = assign_replicas(racks, 24, factor, chance=chance, machines=machines, may_share=True)
    usual = [list(each) for each in assignment.values()]
    avoid_full_brokers(assignment, racks, machines or {}, full, chance)
    return usual, list(assignment.values())


@pytest.mark.parametrize("factor", [1, 2, 3])
def test_the_others_share_the_replicas_and_the_leaders(factor):
    _, found = place(dict.fromkeys(range(4)), factor, {1})
    replicas = Counter(broker for each in found for broker in each)
    assert replicas == pytest.approx(dict.fromkeys((0, 2, 3), 8 * factor), abs=1)
    assert Counter(each[0] for each in found) == pytest.approx(dict.fromkeys((0, 2, 3), 8), abs=1)


def test_no_more_full_brokers_are_used_than_needed():
    _, found = place(dict.fromkeys(range(4)), 3, {0, 1})
    assert all({2, 3} < set(each) and each[0] in (2, 3) for each in found)


def test_nothing_changes_if_all_are_full():
    usual, found = place(dict.fromkeys(range(3)), 2, {0, 1, 2})
    assert found == usual


def test_a_partition_spans_as_much_as_it_would_have():
    for seed in range(100):
        random = Random(seed)
        machines = {broker: random.randint(0, 4) for broker in range(random.randint(3, 8))}
        zones = random.randint(1, 3)
        racks = {broker: str(machine % zones) for broker, machine in machines.items()}
        full, factor = set(random.sample(sorted(racks), 2)), random.randint(1, 3)
        for usual, found in zip(*place(racks, factor, full, machines, seed), strict=True):
            assert len(set(found)) == factor
            assert all(
                len({by[each] for each in found}) >= len({by[each] for each in usual}) for by in (racks, machines)
            )
            if not full & set(usual):
                assert found == usual
