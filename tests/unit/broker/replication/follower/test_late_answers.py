"""A partition can be taken from a fetcher during any of its questions, and the late answer changes no log."""

import threading

import pytest

from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.follower.fetcher import FollowerSide, ReplicaFetcher
from odradek.broker.replication.follower.session import Answer
from odradek.broker.replication.follower.truncation.histories import set_history
from odradek.broker.replication.results import EpochEndOffset
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.replica_tags import History
from tests.unit.broker.harness import TP
from tests.unit.broker.replication.follower.test_rebuilds import Follower
from tests.unit.log.harness import append, batch

DIVERGED = Answer(diverging_epoch=(1, 1))
RESPONSES = {
    "offset": Answer(error_code=ErrorCode.OFFSET_OUT_OF_RANGE),
    "epoch_end_offsets": DIVERGED,
    "read": DIVERGED,
    "ask": Answer(records=(5).to_bytes(8) + batch(b"v")[8:], high_watermark=9),
}
"""Each question follows this response to a fetch."""


def remove_during(follower, question, error=None):
    """Returns a list that tells, for each such question, whether another thread could remove the partition."""
    really, removed = getattr(follower.leader, question), []

    def answer_late(*arguments):
        thread = threading.Thread(target=follower.fetcher.remove, args=([TP],))
        thread.start()
        thread.join(5)
        removed.append(not thread.is_alive())
        if error is not None:
            raise error
        return really(*arguments)

    setattr(follower.leader, question, answer_late)
    return removed


@pytest.mark.parametrize("error", [None, OSError(), ApiError(ErrorCode.FENCED_LEADER_EPOCH)], ids=repr)
@pytest.mark.parametrize("question", RESPONSES)
def test_a_question_about_a_response(tmp_path, question, error):
    follower = Follower(tmp_path)
    manager, leader = follower.broker.manager, follower.leader
    manager.log_manager.update_topic_config(TP.topic, {})
    for epoch in (1, 2):
        append(follower.log, b"v", epoch=epoch)
    follower.log.offsets.update_high_watermark(2)
    leader.fetch, leader.epoch_end = lambda *_: {TP: RESPONSES[question]}, EpochEndOffset(1, 1)
    leader.ask = leader.read = lambda *_: None
    removed = remove_during(follower, question, error)
    side = FollowerSide(manager.partitions, manager.traffic, lambda _: None, ask=leader.ask, read=leader.read)
    follower.fetcher = ReplicaFetcher("fetcher", leader, side, follower.failed, follower.broker.clock, 100, 1 << 20)
    follower.follow(5)
    follower.fetcher.step()
    assert removed == [True]
    assert (follower.offsets, follower.fetcher.partitions(), len(follower.failed)) == ((0, 0, 2), [], 0)


@pytest.mark.parametrize("question", ["offset", "epoch_end_offsets"])
def test_a_question_about_remote_segments(tmp_path, question):
    follower = Follower(tmp_path)
    removed = remove_during(follower, question)
    follower.attempt()
    assert removed == [True]
    assert (follower.offsets, follower.fetcher.partitions(), len(follower.failed)) == ((0, 0, 0), [], 0)


def test_an_abandoned_fetcher_appends_nothing(tmp_path):
    follower = Follower(tmp_path)
    follower.leader.fetch = lambda *_: follower.fetcher.abandon() or {TP: Answer(records=batch(b"v"))}
    follower.fetcher.step()
    assert follower.offsets == (0, 0, 0)


def test_a_fetcher_does_not_look_idle_while_its_only_partition_moves_to_the_end(tmp_path, monkeypatch):
    follower, counts = Follower(tmp_path), []
    monkeypatch.setattr(
        "odradek.broker.replication.follower.fetch_states._set",
        lambda *arguments: counts.append(follower.fetcher.count) or dict.__setitem__(*arguments),
    )
    follower.fetcher.step()
    assert set(counts) == {1}


def test_a_resize_between_a_cut_and_the_next_question_leaves_no_offset_beyond_the_log(tmp_path):
    follower = Follower(tmp_path)
    fetcher, leader, log = follower.fetcher, follower.leader, follower.log
    follower.broker.manager.log_manager.update_topic_config(TP.topic, {})
    follower.broker.partition.truncate_fully_and_start_at(20)  # the leader starts at 10
    for epoch in (1, 2):
        append(log, b"v", epoch=epoch)
    set_history(follower.broker.partition, History.ADOPTED)
    log.offsets.update_high_watermark(22)
    resized = []

    def epoch_end_offsets(asked):
        if log.log_end_offset == 21 and not resized:
            resized.append(state := fetcher.remove([TP])[TP])
            fetcher.add({TP: InitialFetchState(state.topic_id, None, 5, state.fetch_offset)})
        return {TP: EpochEndOffset(1, 21)}

    leader.offset, leader.epoch_end_offsets = lambda *_: 10, epoch_end_offsets
    leader.list_offsets, leader.offsets[-4] = lambda *_: {TP: 10}, 0
    fetcher.remove([TP])
    follower.follow(5)
    fetcher.step()
    fetcher.step()
    assert resized
    assert fetcher.remove([TP])[TP].fetch_offset == log.log_end_offset == 21
