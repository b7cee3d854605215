"""The share coordinator: fencing, replication before every answer, snapshots, pruning and loading."""

import random

import pytest

from odradek.broker.coordinators.share import shard
from odradek.broker.coordinators.share.coordinator import RELOAD_DELAY_MS
from odradek.broker.coordinators.share.persister import ShareKey, StateBatch, StateSummary, StoredState
from odradek.broker.coordinators.share.records import Snapshot, Update
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from tests import sized
from tests.unit.broker.coordinators.share.harness import KEY, OTHER_KEY, Coordinating, accepted, change, codes

NO_STATE = StateSummary(0, 0, -1, -1)
METRICS = ("kafka.server", "share-coordinator-metrics")


@pytest.fixture
def alone(tmp_path):
    """KEY starts at offset 0, and no follower is waited for."""
    state = Coordinating(tmp_path, updates_per_snapshot=3)
    assert state.call("initialize", 1, 0) is None
    return state


@pytest.fixture
def replicated(tmp_path):
    state = Coordinating(tmp_path, isr=(1, 2), min_isr=2, updates_per_snapshot=3)
    state.start("initialize", 1, 0)
    state.replicate()
    return state


def test_a_write_is_read_back_also_after_a_reload(alone):
    assert alone.call("write", change(2, accepted(0, 3), accepted(4, 5), complete_count=4)) is None
    for _ in range(2):
        assert alone.call("read", 7) == StoredState(1, 2, [accepted(2, 5)])
        assert alone.call("summarize") == StateSummary(1, 7, 2, 4)
        alone.elect()
    assert alone.broker.metrics.get(*METRICS, "write").count == 1


def test_only_initialize_moves_the_start_offset_back(alone):
    alone.call("write", change(10, complete_count=2))
    alone.call("write", change(5, accepted(5, 9), complete_count=5))
    alone.call("write", change(10, complete_count=1))
    assert alone.call("summarize") == StateSummary(1, 0, 10, 2)
    alone.call("initialize", 2, 3)
    assert alone.call("read", 0) == StoredState(2, 3, [])


def test_a_repeated_initialize_keeps_the_progress(alone):
    alone.call("write", change(10, accepted(12, 12)))
    assert alone.call("initialize", 1, -1) is None
    assert alone.call("read", 0) == StoredState(1, 10, [accepted(12, 12)])


def test_older_epochs_are_fenced_also_after_a_reload(alone):
    alone.call("read", 5)
    alone.call("initialize", 2, 0)
    for _ in range(2):
        assert alone.call("read", 4) is E.FENCED_LEADER_EPOCH
        assert alone.call("write", change(state_epoch=2, leader_epoch=4)) is E.FENCED_LEADER_EPOCH
        assert alone.call("write", change(state_epoch=1, leader_epoch=5)) is E.FENCED_STATE_EPOCH
        assert alone.call("initialize", 1, 0) is E.FENCED_STATE_EPOCH
        alone.elect()


def test_invalid_operations_write_nothing(alone, monkeypatch):
    monkeypatch.setattr(shard, "MAX_BATCHES", 2)
    alone.call("write", change(0, accepted(1, 1), accepted(3, 3)))
    assert alone.call("write", change(0, accepted(5, 5))) is E.INVALID_REQUEST
    assert alone.call("read", 0, key=OTHER_KEY) is E.INVALID_REQUEST
    assert alone.call("write", change(), key=OTHER_KEY) is E.INVALID_REQUEST
    assert alone.call("read", -1) is E.INVALID_REQUEST
    assert alone.call("write", change(state_epoch=-1)) is E.INVALID_REQUEST
    assert alone.call("initialize", -1, 0) is E.INVALID_REQUEST
    assert alone.call("summarize", key=KEY._replace(partition=-1)) is E.INVALID_REQUEST
    assert alone.call("initialize", 1, 0, key=ShareKey("g", b"x" * 16, 0)) is E.UNKNOWN_TOPIC_OR_PARTITION
    assert alone.log.end_offset() == 2


def test_deleted_state_stays_deleted(alone):
    assert alone.call("delete") is None
    assert alone.call("delete") is None
    alone.elect()
    assert alone.call("summarize") == NO_STATE


def test_nothing_is_answered_before_it_is_replicated(replicated):
    waiting = [
        replicated.start("write", change(4)),
        replicated.start("summarize"),
        replicated.start("read", 0),
        replicated.start("delete"),
        replicated.start("summarize"),
    ]
    assert waiting == [[]] * 5
    replicated.replicate()
    assert waiting == [[None], [StateSummary(1, 0, 4, 0)], [StoredState(1, 4, [])], [None], [NO_STATE]]


def test_a_coordinator_that_cannot_replicate_serves_no_read(replicated):
    assert replicated.start("read", 0) == []


def test_a_loaded_record_is_not_revealed_before_it_is_replicated(replicated):
    write = replicated.start("write", change(4))
    replicated.elect((1, 2))
    summary = replicated.start("summarize")
    assert summary == []
    replicated.replicate()
    assert codes(write + summary) == [E.NOT_COORDINATOR, StateSummary(1, 0, 4, 0)]


def test_a_write_that_timed_out_stays_in_memory_as_in_the_log(replicated):
    write = replicated.start("write", change(0, accepted(2, 2)))
    replicated.clock.advance(5_001)
    while not write:
        assert replicated.broker.delayed.produce._timer.advance(0)
    assert codes(write) == [E.COORDINATOR_NOT_AVAILABLE]
    read = replicated.start("read", 0)
    replicated.replicate()
    assert read == [StoredState(1, 0, [accepted(2, 2)])]


def test_a_refused_append_changes_nothing(replicated):
    replicated.elect(isr=(1,))
    assert replicated.call("write", change(4)) is E.COORDINATOR_NOT_AVAILABLE
    assert replicated.call("summarize") == StateSummary(1, 0, 0, 0)


def test_an_append_that_fails_after_writing_causes_a_reload(alone, monkeypatch):
    def fail_late(batch, append=alone.log.append):
        append(batch)
        raise ApiError(E.UNKNOWN_SERVER_ERROR)

    monkeypatch.setattr(alone.log, "append", fail_late)
    assert alone.call("write", change(4)) is E.UNKNOWN_SERVER_ERROR
    alone.scheduler.tick()
    assert alone.call("summarize").start_offset == 4


def test_resignation_fails_what_waits(replicated):
    write = replicated.start("write", change(4))
    replicated.elect((1, 2), leader=2)
    assert codes(write) == [E.NOT_COORDINATOR]
    assert replicated.call("summarize") is E.NOT_COORDINATOR


def test_a_failed_load_is_repeated(alone, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(alone.log, "read", lambda _: 1 / 0)
        alone.elect()
    assert alone.call("summarize") is E.COORDINATOR_LOAD_IN_PROGRESS
    alone.clock.advance(RELOAD_DELAY_MS + 1)
    alone.scheduler.tick()
    assert alone.call("summarize").start_offset == 0


def test_a_snapshot_follows_every_three_updates(alone):
    for offset in range(8):
        alone.call("write", change(offset))
    assert [type(value) for value in alone.values()] == [Snapshot, Update, Update, Update] * 2 + [Snapshot]
    assert [value.snapshot_epoch for value in alone.values()] == [0] * 4 + [1] * 4 + [2]


def test_pruning_waits_until_the_snapshot_is_replicated(replicated):
    for offset in range(4):
        replicated.start("write", change(offset))
    replicated.coordinator.prune()
    assert replicated.partition.log.log_start_offset == 0
    replicated.replicate()
    assert replicated.partition.log.log_start_offset == 4
    tags = {"topic": "__share_group_state", "partition": "0"}
    assert replicated.broker.metrics.value(*METRICS, "last-pruned-offset", **tags) == 4


def test_a_cold_partition_is_stored_again_once_so_that_the_log_is_pruned(alone):
    alone.call("write", change(4))
    for _ in range(4):
        alone.clock.advance(300_001)
        alone.scheduler.tick()
    (snapshot,) = alone.values()
    assert (snapshot.snapshot_epoch, snapshot.start_offset) == (1, 4)
    assert snapshot.create_timestamp < snapshot.write_timestamp


def test_the_state_of_a_deleted_topic_is_removed(alone):
    alone.coordinator.forget_deleted_topics()
    assert len(alone.values()) == 1
    alone.cluster.topics.clear()
    alone.coordinator.forget_deleted_topics()
    assert alone.values()[-1] is None


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_state_equals_a_model_through_pruning_and_reloads(tmp_path, seed):
    chance = random.Random(seed)
    state = Coordinating(tmp_path, updates_per_snapshot=chance.choice([0, 2, 7]), cold_snapshot_interval_ms=20)
    model = {}
    for step in range(1, 400):
        key, roll = KEY._replace(partition=chance.randrange(4)), chance.random()
        if key not in model or roll < 0.03:
            model[key] = (step, chance.randrange(5), {})
            assert state.call("initialize", *model[key][:2], key=key) is None
        elif roll < 0.07:
            del model[key]
            assert state.call("delete", key=key) is None
        elif roll < 0.25:
            state.clock.advance(10)
            chance.choice([state.coordinator.prune, state.coordinator.snapshot_cold_partitions, state.elect])()
        else:
            epoch, start, offsets = model[key]
            first, new_start = start + chance.randrange(20), max(start + chance.randint(-2, 2), 0)
            batch = StateBatch(first, first + chance.randrange(5), chance.choice([0, 2, 4]), chance.randint(1, 3))
            assert state.call("write", change(new_start, batch, state_epoch=epoch), key=key) is None
            for offset in range(first, batch.last_offset + 1):
                offsets[offset] = max(offsets.get(offset, (0, 0)), (batch.delivery_count, batch.state))
            model[key] = (epoch, max(start, new_start), offsets)
        if step % 40 == 0:
            state.coordinator.prune()
            state.elect()
            assert_equal(state, model)
    assert state.partition.log.log_start_offset > 0


def assert_equal(state, model):
    for key in (KEY._replace(partition=index) for index in range(4)):
        if key not in model:
            assert state.call("summarize", key=key) == NO_STATE
            continue
        epoch, start, offsets = model[key]
        stored = state.call("read", 0, key=key)
        found = {o: (count, code) for first, last, code, count in stored.batches for o in range(first, last + 1)}
        assert (stored.state_epoch, stored.start_offset) == (epoch, start)
        assert found == {offset: rank for offset, rank in offsets.items() if offset >= start}
