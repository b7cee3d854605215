"""The replicas that a new replication factor adds and drops."""

from collections import Counter

import pytest

from odradek.client.placement.balance import Broker, Placement, PlanError
from odradek.client.placement.factors import factor_plan

RACKS = [Broker(number, "ab"[number // 2]) for number in range(4)]


def test_new_replicas_go_to_other_racks_evenly_and_nothing_else_moves():
    placements = [Placement("t", number, [number % 4]) for number in range(8)] + [Placement("other", 0, [0, 1])]
    plan = factor_plan(RACKS, placements, {"t": 2}, {})
    assert [each[0] for _, each in sorted(plan.items())] == [number % 4 for number in range(8)]
    assert all({broker // 2 for broker in each} == {0, 1} for each in plan.values())
    assert set(Counter(broker for each in plan.values() for broker in each).values()) <= {3, 4, 5}


@pytest.mark.parametrize(("in_sync", "kept"), [([0, 1, 2], [0, 2]), ([0, 1], [0, 1]), ([1, 2], [1, 2])])
def test_the_kept_replicas_are_in_sync_and_then_in_other_racks(in_sync, kept):
    assert factor_plan(RACKS, [Placement("t", 0, [0, 1, 2])], {"t": 2}, {("t", 0): in_sync}) == {("t", 0): kept}


def test_processes_of_one_machine_are_no_place_for_a_second_replica():
    with pytest.raises(PlanError, match="add a machine"):
        factor_plan([Broker(each, machine=(0, 1)) for each in (0, 1)], [Placement("t", 0, [0])], {"t": 2}, {})
