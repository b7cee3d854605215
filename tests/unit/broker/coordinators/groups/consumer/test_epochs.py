"""When epochs begin and what members hear of them. The values are those of Apache Kafka 4.4.0."""

from dataclasses import replace

import pytest

from odradek.broker.coordinators.groups.classic.requests import LeavingMember
from odradek.broker.coordinators.groups.consumer.config import MigrationPolicy
from odradek.broker.coordinators.groups.group_offsets import Committer
from odradek.network.protocol.errors import ErrorCode as E
from tests.support.consumer_groups import CONFIG, Client, consumer_coordinator, group_of
from tests.support.groups import subscription
from tests.support.mixed_groups import assignment, classic_group, make, rejoin, type_of


def test_the_first_subscription_begins_epoch_2():
    assert Client(make(), "a").join().epoch == 1
    assert Client(make(), "a", "t").join().epoch == 2


def test_the_target_epoch_of_an_empty_group_is_its_epoch():
    coordinator = make()
    member = Client(coordinator, "a", "t")
    member.join()
    member.leave()
    assert (group_of(coordinator).epoch, group_of(coordinator).target_epoch) == (3, 3)


def test_another_assignor_takes_effect_at_once():
    member = Client(make(), "a", "t")
    member.join()
    assert member.beat(assignor="uniform").epoch == 2
    assert member.beat(assignor="range").epoch == 3


def test_a_revoking_member_that_unsubscribes_is_told_to_revoke_everything():
    coordinator = make()
    member = Client(coordinator, "a", "t")
    everything = member.join().assignment
    Client(coordinator, "b", "t").join()
    assert len(member.beat().assignment) == 2
    assert member.beat(owned=everything, topics=frozenset()).assignment == frozenset()
    assert group_of(coordinator).current("a").revoking == everything


def test_a_revocation_counts_if_the_same_heartbeat_changes_the_subscription():
    coordinator = make()
    member, other = Client(coordinator, "a", "t"), Client(coordinator, "b", "t")
    everything = member.join().assignment
    other.join()
    kept = member.beat().assignment
    assert member.beat(owned=kept, topics=frozenset()).assignment == frozenset()
    assert group_of(coordinator).current("a").revoking == kept
    assert other.beat().assignment == everything - kept


def test_a_returned_static_member_commits_at_any_earlier_epoch():
    coordinator = make()
    first = Client(coordinator, "a", "t", instance_id="i")
    first.join()
    first.leave(-2)
    Client(coordinator, "b", "t", instance_id="i").join()
    assert set(coordinator.commit({"t-0": 1}, Committer("g", "b", "i", 0, knows_epochs=True)).value.values()) == {
        E.NONE
    }


@pytest.mark.parametrize(("given", "epoch"), [((0, 1, 2, 3), 1), ((0, 1), 2)])
def test_an_upgrade_by_a_restart_begins_an_epoch_only_if_partitions_lack_an_owner(given, epoch):
    coordinator = make()
    answer = coordinator.join(group_instance_id="i")
    coordinator.advance(5, 1)
    coordinator.sync(answer.value, {answer.value.member_id: assignment(*given)}, instance_id="i")
    joined = Client(coordinator, "a", "t", instance_id="i").join()
    assert (joined.epoch, joined.assignment) == (epoch, coordinator.topics.partitions("t"))


def test_a_downgrade_continues_from_the_groups_epoch():
    coordinator = make()
    classic = classic_group(coordinator)
    members = [Client(coordinator, name, "t") for name in "ab"]
    for member in members:
        member.join()
    for member in members:
        member.leave()
    assert rejoin(coordinator, classic).generation_id == 5


def test_a_downgrade_leaves_a_due_assignment_to_the_members():
    coordinator = make()
    Client(coordinator, "a", "t", instance_id="i").join()
    joined = coordinator.join(group_instance_id="i", protocols=(("range", subscription("t", "u")),)).value
    assert (joined.error, joined.generation_id, coordinator.state()) == (E.NONE, 0, "PreparingRebalance")
    assert rejoin(coordinator, joined, group_instance_id="i").generation_id == 3


@pytest.mark.parametrize(("leaving", "told"), [(["a"], E.NONE), (["a", "b"], E.REBALANCE_IN_PROGRESS)])
def test_a_classic_member_rejoins_for_a_due_assignment_only_if_no_other_member_computes_it(leaving, told):
    coordinator = make(MigrationPolicy.UPGRADE)
    for name in "ab":
        Client(coordinator, name).join()
    classic = coordinator.join().value
    coordinator.leave(*map(LeavingMember, leaving))
    assert coordinator.heartbeat(classic) is told


def test_a_classic_member_keeps_a_protocol_of_its_last_join():
    coordinator = make()
    Client(coordinator, "a", "t").join()
    classic = coordinator.join().value
    refused = rejoin(coordinator, classic, protocols=(("sticky", subscription("t")),))
    assert refused.error is E.INCONSISTENT_GROUP_PROTOCOL


def test_with_kafka4_a_disabled_migration_keeps_classic_members_out():
    config = replace(CONFIG, has_kafka4=lambda: True, migration_policy_with_kafka4=MigrationPolicy.DISABLED)
    coordinator = consumer_coordinator(config=config)
    Client(coordinator, "a", "t").join()
    assert coordinator.join().value.error is E.INCONSISTENT_GROUP_PROTOCOL
    assert type_of(coordinator) == ["consumer"]


def test_metadata_that_is_too_long_is_reported_before_an_old_epoch():
    coordinator = make()
    Client(coordinator, "a", "t").join()
    answer = coordinator.commit({"t-0": 1}, Committer("g", "a", None, 1, knows_epochs=True), metadata="m" * 5000)
    assert set(answer.value.values()) == {E.OFFSET_METADATA_TOO_LARGE}


def test_a_static_member_repeats_a_join_whose_response_was_lost():
    coordinator = make()
    lost = Client(coordinator, "a", "t", instance_id="i").join()
    assert lost.assignment
    assert Client(coordinator, "a", "t", instance_id="i").join() == lost
