"""Brokers that share machines: where replicas go, and how such brokers stop together."""

from collections import Counter

import pytest

from odradek.client.placement.balance import Broker, Placement, PlanError, drain_plan, make_plan
from odradek.controller.topics.placement import assign_replicas
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.machine_tags import StoppingBroker, StoppingBrokers
from odradek.network.protocol.messages.controlled_shutdown import ControlledShutdownRequest
from odradek.network.protocol.replica_tags import tags_of
from odradek.platform.chance import SeededChance
from tests.unit.controller.harness import tp


def brokers_of(*sizes, zones=0, may_share=False):
    """Machine 0 has the brokers 0, 1 and so on, and machine 1 those from 10 on."""
    machines = [tuple(range(10 * number, 10 * number + size)) for number, size in enumerate(sizes)]
    return [
        Broker(each, str(each // 10 % zones) if zones else None, ids, may_share) for ids in machines for each in ids
    ]


def place(brokers, partitions, factor, seed=0, **options):
    racks, machines = {each.id: each.rack for each in brokers}, {each.id: each.machine[0] for each in brokers}
    return assign_replicas(racks, partitions, factor, chance=SeededChance(seed), machines=machines, **options)


def planned(brokers, assignment):
    plan = make_plan(
        brokers, [Placement("t", number, replicas, 100) for number, replicas in assignment.items()], tolerance=0
    )
    return assignment | {each.partition: each.replicas for each in plan.changed}


def test_new_and_rebalanced_replicas_are_on_different_machines_and_racks():
    for seed in range(150):
        draw = SeededChance(seed)
        sizes = [draw.randint(1, 4) for _ in range(draw.randint(1, 5))]
        brokers, factor = brokers_of(*sizes, zones=draw.randint(0, 3)), draw.randint(1, len(sizes))
        racks = {each.id: each.rack for each in brokers}
        new = place(brokers, 2 * len(brokers), factor, seed)
        assert Counter(replicas[0] for replicas in new.values()) == dict.fromkeys(racks, 2)
        repaired = planned(brokers, {number: draw.sample(list(racks), factor) for number in range(6)})
        for replicas in (*new.values(), *repaired.values()):
            assert len({each // 10 for each in replicas}) == len(replicas) == factor, seed
            assert len({racks[each] for each in replicas}) == min(factor, len(set(racks.values()))), seed


def test_equal_machines_get_equal_shares():
    held = Counter(each for replicas in place(brokers_of(4, 4, 4, 4, 4), 200, 3).values() for each in replicas)
    assert 29 <= min(held.values()) <= max(held.values()) <= 31


def test_added_partitions_continue_the_round_of_leaders():
    brokers = brokers_of(2, 2, 2)
    first = place(brokers, 2, 2)
    added = place(brokers, 4, 2, fixed_start_index=[each.id for each in brokers].index(first[0][0]), first_partition=2)
    assert len({replicas[0] for replicas in (first | added).values()}) == 6


def test_machines_with_one_broker_each_change_nothing():
    assert place(brokers_of(1, 1, 1), 9, 2) == assign_replicas(dict.fromkeys((0, 10, 20)), 9, 2, chance=SeededChance(0))


def test_replicas_share_a_machine_only_with_the_setting():
    with pytest.raises(ApiError, match="larger than available machines: 2"):
        place(brokers_of(3, 1), 4, 3)
    assert all(len(set(each)) == 3 and 10 in each for each in place(brokers_of(3, 1), 4, 3, may_share=True).values())
    placements = [Placement("t", 0, [0, 10])]
    with pytest.raises(PlanError, match="2 brokers of 1 machine"):
        drain_plan(brokers_of(2, 1), placements, {10})
    assert drain_plan(brokers_of(2, 1, may_share=True), placements, {10}).changed[0].replicas == [0, 1]


def test_a_drain_avoids_the_machine_of_a_replica_that_is_down():
    live = [each for each in brokers_of(2, 1, 1) if each.id != 1]
    assert drain_plan(live, [Placement("t", 0, [1, 10])], {10}).changed[0].replicas == [1, 20]


def test_a_plan_spreads_each_machines_replicas_over_its_processes():
    after = planned(brokers_of(2, 8, 8), {number: [0, 10, 20] for number in range(48)})
    held = Counter(each for replicas in after.values() for each in replicas)
    assert sorted(held.values()) == [6] * 16 + [24] * 2


@pytest.mark.parametrize(("age", "leaders"), [(0, [1, 2]), (1, [3, 3])], ids=["stopping", "restarted since"])
def test_no_leadership_goes_to_a_broker_that_stops_too(cluster, age, leaders):
    cluster.create_topic("t", {0: [2, 3, 1], 1: [2, 3]})
    brokers, answers = cluster.context.brokers, []
    tags = tags_of(StoppingBrokers(brokers=[StoppingBroker(broker_id=3, broker_epoch=brokers[3].epoch - age)]))
    request = ControlledShutdownRequest(broker_id=2, broker_epoch=brokers[2].epoch, unknown_tags=tags)
    cluster.controller.controlled_shutdown(request, answers.append)
    cluster.settle()
    assert [cluster.state(tp(each)).leader for each in ("t-0", "t-1")] == leaders
    assert [(each.error_code, each.remaining_partitions) for each in answers] == [(0, [])]
