"""Static members that restart, members that an administrator removes, and regexes after a change of permissions."""

from dataclasses import replace

import pytest

from odradek.broker.coordinators.groups.classic.requests import LeavingMember
from odradek.broker.coordinators.groups.consumer.config import MigrationPolicy
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from tests.support.consumer_groups import CONFIG, Client, consumer_coordinator, group_of, stored_state
from tests.support.mixed_groups import assignment, loaded, make, type_of


def of_size(size):
    made = consumer_coordinator(config=replace(CONFIG, max_size=size, migration_policy=MigrationPolicy.BIDIRECTIONAL))
    made.topics.set("t", 4)
    return made


def classic_instances(coordinator, *names):
    """A stable classic group in which member n owns partitions 2n and 2n + 1."""
    answers = [coordinator.join(group_instance_id=name) for name in names]
    coordinator.advance(5, 1)
    members = [answer.value for answer in answers]
    given = {member.member_id: assignment(2 * n, 2 * n + 1) for n, member in enumerate(members)}
    assert coordinator.sync(members[0], given, instance_id=names[0]).value.error is E.NONE
    return members


@pytest.mark.parametrize("size", [2, 10])
def test_a_rolling_restart_to_the_consumer_protocol_and_back_moves_no_partition(size):
    coordinator = of_size(size)
    old = classic_instances(coordinator, "i", "j")
    new = [Client(coordinator, f"new-{name}", "t", instance_id=name) for name in "ij"]
    for n, member in enumerate(new):
        assert member.join().error is E.NONE
        assert member.owned == coordinator.topics.partitions("t", 2 * n, 2 * n + 1)
        assert coordinator.heartbeat(old[n], "ij"[n]) is E.FENCED_INSTANCE_ID
    group = group_of(coordinator)
    assert group.members.keys() == group.sessions.keys() == {"new-i", "new-j"}
    assert stored_state(group_of(loaded(coordinator))) == stored_state(group)
    for n, member in enumerate(new):
        member.leave(-2)
        joined = coordinator.join(group_instance_id="ij"[n]).value
        synced = coordinator.sync(joined, instance_id="ij"[n]).value
        assert synced.assignment[2:] == assignment(2 * n, 2 * n + 1)[2:]
    assert type_of(coordinator) == ["classic"]


def test_a_static_member_returns_to_a_full_group():
    coordinator = of_size(1)
    first = Client(coordinator, "a", "t", instance_id="i")
    first.join()
    first.leave(-2)
    assert Client(coordinator, "b", "t", instance_id="i").join().assignment == first.owned


def test_a_join_that_finds_a_classic_group_full_starts_no_rebalance():
    coordinator = of_size(2)
    classic_instances(coordinator, "i", "j")
    with pytest.raises(ApiError) as refused:
        Client(coordinator, "new", "t").join()
    assert refused.value.code is E.GROUP_MAX_SIZE_REACHED
    assert coordinator.state() == "Stable"


@pytest.mark.parametrize("has_left", [False, True])
@pytest.mark.parametrize("named", [LeavingMember("", "i"), LeavingMember("a"), LeavingMember("a", "i")])
def test_an_administrator_removes_a_member(named, has_left):
    coordinator = make()
    removed, other = Client(coordinator, "a", "t", instance_id="i"), Client(coordinator, "b", "t")
    removed.join()
    other.join()
    if has_left:
        removed.leave(-2)
    wrong = LeavingMember("b", "i"), LeavingMember("", "unknown"), LeavingMember("")
    assert coordinator.leave(*wrong, named) == [E.FENCED_INSTANCE_ID, E.UNKNOWN_MEMBER_ID, E.UNKNOWN_MEMBER_ID, E.NONE]
    assert other.beat().assignment == coordinator.topics.partitions("t")
    assert removed.error() is E.UNKNOWN_MEMBER_ID
    assert group_of(loaded(coordinator)).members.keys() == {"b"}


def test_a_removal_that_the_log_refuses_is_reported():
    coordinator = make()
    Client(coordinator, "a", "t").join()
    coordinator.log.error = E.NOT_ENOUGH_REPLICAS
    assert coordinator.core.leave_group("g", [LeavingMember("a")]).error is E.COORDINATOR_NOT_AVAILABLE
    assert group_of(coordinator).members.keys() == {"a"}


def test_a_regex_follows_changes_of_the_acls():
    coordinator = make()
    member = Client(coordinator, "m", regex="t.*", may_describe=lambda topic: False)
    assert member.join().assignment == frozenset()
    assert member.beat(acl_version=1).assignment == coordinator.topics.partitions("t")
    assert member.beat(acl_version=2, may_describe=lambda topic: False).assignment == frozenset()


def test_a_regex_is_matched_again_at_the_refresh_interval():
    coordinator = make()
    member = Client(coordinator, "m", regex="t.*", may_describe=lambda topic: False)
    member.join()
    coordinator.clock.advance(CONFIG.regex_refresh_interval_ms - 1)
    assert member.beat().assignment is None
    coordinator.clock.advance(1)
    assert member.beat().assignment == coordinator.topics.partitions("t")


def test_a_regex_gains_a_topic_that_another_member_already_names():
    coordinator = make()
    member = Client(coordinator, "m", regex="t.*", may_describe=lambda topic: False)
    member.join()
    Client(coordinator, "named", "t", may_describe=lambda topic: False).join()
    member.beat(acl_version=1)
    assert len(group_of(coordinator).target("m")) == 2
