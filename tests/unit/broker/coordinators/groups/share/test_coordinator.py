"""Share groups with a persister that is slow or fails, a log that refuses writes, and coordinators that change."""

from __future__ import annotations

import pytest

from odradek.broker.coordinators.groups.share.admin import ShareOffset
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.groups.share.ledger import Ledger
from odradek.broker.coordinators.groups.share.state_jobs import MAX_JOBS
from odradek.broker.coordinators.groups.share.upkeep import BACKOFF_MS
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.share_group_member_metadata_key import ShareGroupMemberMetadataKey
from odradek.network.protocol.messages.share_group_state_partition_metadata_key import (
    ShareGroupStatePartitionMetadataKey,
)
from odradek.timer.executor import ThreadExecutor
from tests.support.groups import partition
from tests.support.polling import eventually
from tests.unit.broker.coordinators.groups.share.harness import Shares

DOWN = ApiError(E.COORDINATOR_NOT_AVAILABLE)
T0, T1 = partition("t-0"), partition("t-1")


@pytest.fixture
def shares():
    return Shares()


@pytest.fixture
def emptied(shares):
    """The group has state for `t`, and no members."""
    shares.assigned()
    shares.send(epoch=-1)
    shares.run()
    return shares


def test_nothing_is_assigned_before_its_state_exists(shares):
    shares.services.held = []
    assert shares.assigned() == frozenset()
    assert shares.share.admin.partitions("g") == {}
    shares.services.release()
    assert shares.assigned() == shares.topics.partitions("t")
    assert shares.share.admin.partitions("g") == {"t": [("t", 0), ("t", 1)]}


def test_state_is_created_only_after_the_intention_is_replicated(shares):
    shares.log.hold()
    answer = shares.send()
    shares.run()
    assert (answer.done, shares.starts) == (False, {})
    shares.log.acknowledge()
    shares.run()
    assert shares.starts == {0: -1, 1: -1}


def test_a_failed_initialization_is_retried_with_the_same_start(shares):
    shares.services.errors[1] = DOWN
    assert shares.assigned() == frozenset()
    shares.services.errors.clear()
    shares.advance(1_000)
    assert shares.starts == {0: -1, 1: -1}
    assert len(shares.assigned()) == 2


def test_an_initialization_is_warned_of_once_if_it_keeps_failing(shares, caplog):
    shares.services.errors[1] = DOWN
    shares.assigned()
    for warnings in (0, 1, 1):
        assert [each.levelname for each in caplog.records].count("WARNING") == warnings
        shares.advance(BACKOFF_MS.after(warnings + 1))


def test_the_next_coordinator_finishes_an_initialization(shares):
    shares.services.held = []
    shares.assigned()
    shares.services.held = None
    shares.fail_over()
    assert shares.starts == {0: -1, 1: -1}


def test_a_loaded_group_is_the_same_and_keeps_its_state(shares):
    shares.assigned("a")
    shares.assigned("b")
    before = shares.share.describe("g")
    shares.services.state = dict.fromkeys(shares.services.state, (2, 50))
    shares.fail_over()
    assert shares.share.describe("g") == before
    assert shares.send("b", before.epoch).value.epoch == before.epoch
    assert shares.starts == {0: 50, 1: 50}
    shares.advance(10_100)
    assert shares.share.describe("g").state == "Empty"


def test_keys_have_kafkas_format(shares):
    shares.assigned()
    written = dict(shares.log.entries())
    assert sorted(int.from_bytes(key[:2], "big") for key in written) == [10, 11, 12, 13, 14, 15]
    assert ShareGroupMemberMetadataKey(group_id="g", member_id="a").encode_versioned(10) in written
    assert ShareGroupStatePartitionMetadataKey(group_id="g").encode_versioned(15) in written


def test_only_the_silent_member_is_removed(shares):
    shares.assigned("a")
    shares.assigned("b")
    shares.advance(9_000)
    assert len(shares.assigned("a")) == 1
    shares.advance(1_100)
    assert len(shares.assigned("a")) == 2


def test_the_size_limit_refuses_only_new_members(shares):
    for member_id in "abc":
        shares.send(member_id)
    with pytest.raises(ApiError) as caught:
        shares.send("d")
    assert caught.value.code is E.GROUP_MAX_SIZE_REACHED
    assert shares.send("c").value.error is E.NONE


def test_a_refused_first_write_leaves_no_group(shares):
    shares.log.errors = [E.NOT_ENOUGH_REPLICAS]
    assert shares.send().value.error is E.COORDINATOR_NOT_AVAILABLE
    shares.run()
    assert (shares.owned.find("g"), shares.starts) == (None, {})


def test_a_member_whose_leave_is_refused_stays_until_its_session_ends(shares):
    shares.assigned()
    shares.log.errors = [E.NOT_ENOUGH_REPLICAS]
    assert shares.send(epoch=-1).value.error is E.COORDINATOR_NOT_AVAILABLE
    assert list(shares.share.describe("g").members) == ["a"]
    shares.advance(10_100)
    assert shares.share.describe("g").state == "Empty"


def test_state_is_deleted_only_when_the_topic_certainly_is(emptied):
    topic_id = emptied.topics.topic_ids["t"]
    emptied.topics.set("t", 0)
    emptied.core.on_partitions_deleted([T0, T1])
    emptied.advance(2 * BACKOFF_MS.limit)
    assert len(emptied.starts) == 2
    emptied.services.deleted_topics.add(topic_id)
    emptied.advance(2 * BACKOFF_MS.limit)
    assert (emptied.starts, emptied.owned.find("g").ledger) == ({}, Ledger())


def test_a_group_that_hangs_does_not_keep_the_state_of_other_groups_deleted_topics(emptied):
    hanging = emptied.owned.ensure("f", ShareGroup)
    assert emptied.owned.all_groups()[0] is hanging
    emptied.services.deleted_topics.add(emptied.topics.topic_ids["t"])
    emptied.topics.set("t", 0)
    emptied.scheduler._timer._executor = ThreadExecutor("groups", 2)
    try:
        with hanging.lock:
            for _ in range(3):
                emptied.core.on_partitions_deleted([T0, T1])
            eventually(lambda: not emptied.starts, "the deletion")
    finally:
        emptied.scheduler.shutdown()


def test_a_topic_that_was_recreated_unnoticed_gets_new_state(shares):
    shares.assigned()
    shares.services.deleted_topics.add(shares.topics.topic_ids["t"])
    shares.topics.set("t", 0)
    shares.topics.set("t", 1)
    assert shares.assigned() == shares.topics.partitions("t")
    assert [key.topic_id for key in shares.services.state] == [shares.topics.topic_ids["t"]]
    assert shares.starts == {0: -1}


def test_a_share_group_does_not_expire(emptied):
    emptied.expire()
    assert emptied.share.describe("g").state == "Empty"


def test_deleting_a_group_deletes_its_state_and_records(emptied):
    assert emptied.administer(emptied.core.delete_groups, ["g"]).value == {"g": None}
    assert emptied.starts == {}
    assert set(dict(emptied.log.entries()).values()) == {None}
    emptied.fail_over()
    assert emptied.owned.find("g") is None


def test_a_group_stays_if_its_state_cannot_be_deleted_and_the_deletion_is_finished_later(emptied):
    emptied.services.errors[1] = DOWN
    assert emptied.administer(emptied.core.delete_groups, ["g"]).value == {"g": DOWN}
    emptied.services.errors.clear()
    emptied.fail_over()
    assert (emptied.starts, emptied.owned.find("g").ledger) == ({}, Ledger())


def test_a_member_that_joins_during_a_deletion_keeps_the_group(emptied):
    emptied.services.held = []
    answer = emptied.administer(emptied.core.delete_groups, ["g"])
    assert emptied.assigned() == frozenset()
    emptied.services.release()
    assert len(emptied.assigned()) == len(emptied.starts) == 2
    assert answer.value["g"].code is E.NON_EMPTY_GROUP


def test_a_deletion_waits_for_a_slow_initialization(shares):
    shares.services.held = []
    shares.assigned()
    shares.send(epoch=-1)
    answer = shares.administer(shares.core.delete_groups, ["g"])
    assert not answer.done
    shares.services.release()
    shares.run()
    assert (answer.value, shares.starts) == ({"g": None}, {})


def test_waiting_jobs_are_bounded_and_fail_when_the_group_moves(emptied):
    emptied.services.held = []
    answers = [emptied.administer(emptied.share.admin.alter_offsets, "g", {T0: 1}) for _ in range(MAX_JOBS + 1)]
    assert answers.pop().value.code is E.COORDINATOR_LOAD_IN_PROGRESS
    emptied.resign()
    emptied.services.release()
    emptied.advance(1_000)
    assert {answer.value.code for answer in answers} == {E.NOT_COORDINATOR}


def test_each_change_of_offsets_has_a_new_state_epoch(emptied):
    epochs = []
    for offset in (5, 3):
        assert emptied.administer(emptied.share.admin.alter_offsets, "g", {T0: offset}).value == {}
        epochs.append(max(emptied.services.state.values())[0])
    assert epochs[0] < epochs[1]
    emptied.fail_over()
    assert (len(emptied.assigned()), emptied.starts) == (2, {0: 3, 1: -1})


def test_failures_to_change_offsets_are_reported(emptied):
    admin = emptied.share.admin
    assert emptied.administer(admin.alter_offsets, "g", {T0: -2}).value[T0].code is E.INVALID_REQUEST
    emptied.services.errors[1] = DOWN
    assert emptied.administer(admin.alter_offsets, "g", {T1: 1}).value == {T1: DOWN}
    assert emptied.administer(admin.delete_offsets, "g", ["t"]).value == {"t": DOWN}


def test_lag_leaves_out_completed_records_and_reports_what_is_unknown(emptied):
    admin = emptied.share.admin
    emptied.administer(admin.alter_offsets, "g", {T0: 5, T1: 5})
    emptied.services.ends = {T0: 20}
    found = emptied.administer(admin.describe_offsets, "g", [T0, T1]).value
    assert (found[T0], found[T1].error.code) == (ShareOffset(5, 7, 13), E.LEADER_NOT_AVAILABLE)
    emptied.services.errors[0] = DOWN
    assert emptied.administer(admin.describe_offsets, "g", [T0]).value == {T0: ShareOffset(error=DOWN)}
