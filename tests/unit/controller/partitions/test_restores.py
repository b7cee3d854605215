"""The znodes of restores and of missed deletions, and which replicas an election bars."""

from dataclasses import replace

import pytest

from odradek.controller.elections.eligibility import barred_of, voided, with_eligibility
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code, Create, GetData, Response
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.eligible import decode_eligibility, encode_eligibility
from odradek.controller.zk.znodes.log_starts import LogStart, read_starts, start_path, write_starts
from odradek.controller.zk.znodes.payloads import Eligibility, PartitionState
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK, try_mark
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import History, Report
from odradek.timer.clock import SystemClock
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel

STATE, REPLICAS = PartitionState(1, 4, (1, 2), 3), (1, 2, 3)
TP, TOPIC_ID = TopicPartition("orders", 0), b"0123456789abcdef"


@pytest.fixture
def model():
    return ZooKeeperModel(SystemClock())


@pytest.fixture
def zk(model):
    client = ZkClient(ModelSession(model))
    client.create_startup_paths()
    return client


def test_the_mark_waits_for_the_controller_and_is_written_again_for_each_restore(model, zk):
    other = ZkClient(ModelSession(model))
    other.register_controller(1, 0)
    assert (try_mark(zk), zk.exists(RESTORE_MARK)) == (False, False)
    other.close()
    assert try_mark(zk)
    first = zk.read(RESTORE_MARK)[1].mzxid
    assert try_mark(zk)
    assert zk.read(RESTORE_MARK)[1].mzxid > first


def test_the_mark_is_not_written_if_a_controller_is_elected_meanwhile(model, zk, monkeypatch):
    other = ZkClient(ModelSession(model))
    other.delete_controller(other.register_controller(1, 0)[1])
    monkeypatch.setattr(zk, "children", lambda path, watch: other.register_controller(1, 0) and [])
    assert (try_mark(zk), zk.exists(RESTORE_MARK)) == (False, False)


def test_a_deposed_leader_does_not_lower_a_start(zk):
    assert write_starts(zk, {TP: LogStart(TOPIC_ID, 5, 30)}) == []
    assert read_starts(zk, [TP]) == {}, "the topic has been deleted"
    zk.create_recursive(paths.topic_partition(TP))
    for epoch, offset in ((5, 30), (6, 40), (5, 35)):
        assert write_starts(zk, {TP: LogStart(TOPIC_ID, epoch, offset)}) == []
    assert read_starts(zk, [TP]) == {TP: LogStart(TOPIC_ID, 6, 40)}


@pytest.mark.parametrize("refused", [Create, GetData])
def test_a_refused_start_holds_up_no_other(zk, monkeypatch, caplog, refused):
    other, start, submit = TopicPartition("orders", 1), LogStart(TOPIC_ID, 5, 30), zk.session.submit
    for each in (TP, other):
        zk.create_recursive(paths.topic_partition(each))

    def answer(request):
        is_refused = isinstance(request, refused) and request.path == start_path(TP)
        return Response(Code.NO_AUTH) if is_refused else submit([request])[0]

    monkeypatch.setattr(zk.session, "submit", lambda requests: list(map(answer, requests)))
    assert write_starts(zk, {TP: start, other: start}) == [TP]
    assert read_starts(zk, [TP, other]) == {other: start}
    assert f"{start_path(TP)}: NO_AUTH" in caplog.text


def test_all_that_an_election_stores_is_read_again():
    stored = Eligibility((3,), 2, is_stored=True, is_restored=True, is_declared=True, forked_epoch=4, deleted=(1, 30))
    assert decode_eligibility(encode_eligibility(replace(STATE, eligibility=stored)), STATE) == stored


def test_a_missed_start_lasts_for_one_state_and_a_fork_until_all_replicas_are_in_sync():
    waiting = voided(STATE, 4, is_declared=True)
    chosen = replace(STATE, isr=(1,), eligibility=replace(waiting.eligibility, forked_epoch=9, deleted=(1, 30)))
    elected = with_eligibility(waiting, chosen, REPLICAS, 1)
    assert elected.eligibility == Eligibility(forked_epoch=9, deleted=(1, 30))
    grown = with_eligibility(elected, replace(elected, isr=(1, 2)), REPLICAS, 1)
    assert grown.eligibility == Eligibility(forked_epoch=9)
    assert with_eligibility(grown, replace(grown, isr=REPLICAS), REPLICAS, 1).eligibility.is_empty


@pytest.mark.parametrize(
    ("histories", "state", "barred"),
    [
        ((History.OWN, History.AHEAD, History.FOREIGN), STATE, [2, 3]),
        ((History.NEWER, History.AHEAD, History.FOREIGN), voided(STATE, 4), [2, 3]),
        ((History.ADOPTED, History.AHEAD, History.FOREIGN), voided(STATE, 4, is_declared=True), [3]),
        ((History.FOREIGN, History.FOREIGN), STATE, [1, 2]),
        ((History.FOREIGN, History.FOREIGN, History.FOREIGN), STATE, []),
        ((History.FOREIGN, History.MISMATCHED, History.MISMATCHED), STATE, [2, 3]),
    ],
)
def test_a_log_that_stays_out_leads_only_by_an_operators_word_or_if_there_is_no_other(histories, state, barred):
    reports = {broker: Report(end_offset=9, history=each) for broker, each in enumerate(histories, 1)}
    assert sorted(barred_of(reports, REPLICAS, state)) == barred
