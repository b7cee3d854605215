"""Elections by the replicas' reports: chosen cases, and generated histories in which one replica loses data."""

from dataclasses import replace
from itertools import permutations
from random import Random

import pytest

from odradek.controller.elections.eligibility import BRIEF_WAIT_MS, Ballot, with_eligibility
from odradek.controller.elections.rules import elect_by_reports
from odradek.controller.zk.znodes.eligible import decode_eligibility, encode_eligibility
from odradek.controller.zk.znodes.payloads import Eligibility, PartitionState
from odradek.controller.zk.znodes.registrations import LogEnd
from odradek.network.protocol.replica_tags import Doubt, EpochStart, Report
from tests import sized

REPLICAS = (1, 2, 3)


def state(leader, isr, eligible=(), unclean_epoch=-1):
    return PartitionState(leader, 7, isr, 1, eligibility=Eligibility(eligible, unclean_epoch))


def log(end, doubt=Doubt.UNSURE, epoch=1, **more):
    return Report(doubt=doubt, last_epoch=epoch if end else -1, end_offset=end, **more)


def starts(*entries):
    return [EpochStart(epoch=epoch, start_offset=offset) for epoch, offset in entries]


def verdict(isr, eligible, reports, min_isr=2, silent=()):
    found = Ballot(REPLICAS, state(-1, isr, eligible), {*reports, *silent}, reports, min_isr).verdict()
    return found.awaited or found.leader


EMPTY, CLEAN = log(0, Doubt.LOST), log(40, Doubt.NONE)


@pytest.mark.parametrize(
    ("before", "after", "min_isr", "eligible"),
    [
        (state(1, (1, 2, 3)), state(1, (1, 2)), 2, ()),
        (state(1, (1, 2, 3)), state(1, (1, 2)), 3, (3,)),
        (state(1, (1, 2, 3)), state(1, (1,)), 2, (2, 3)),
        (state(1, (1, 2)), state(1, (1,)), 1, ()),
        (state(1, (1, 2)), state(-1, (2,)), 1, (1,)),
        (state(1, (1,), (3,)), state(1, (1, 2)), 2, ()),
        (state(-1, (1,), (3,)), state(3, (3,)), 2, (1,)),
        (state(-1, (1,), (3,)), state(2, (2,), unclean_epoch=8), 2, ()),
        (state(1, (1,), (4,)), state(1, (1,)), 2, ()),
    ],
)
def test_replicas_stay_eligible_until_the_leader_can_commit_without_them(before, after, min_isr, eligible):
    assert with_eligibility(before, after, REPLICAS, min_isr).eligibility.replicas == eligible


def test_an_unclean_election_is_kept_until_all_replicas_are_in_sync():
    unclean = state(1, (1,), unclean_epoch=7)
    assert with_eligibility(unclean, state(1, (1, 2)), REPLICAS, 2).eligibility.unclean_epoch == 7
    assert with_eligibility(unclean, state(1, (1, 2, 3)), REPLICAS, 2).eligibility.is_empty


@pytest.mark.parametrize(
    ("isr", "eligible", "reports", "min_isr", "expected"),
    [
        ((1,), (3,), {3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(40), 3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(50), 3: CLEAN}, 2, 1),
        ((1,), (3,), {1: log(50, epoch=2, epochs=starts((1, 0), (2, 40))), 3: CLEAN}, 2, 1),
        ((1,), (3,), {1: log(50, epoch=2, epochs=starts((1, 0), (2, 39))), 3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(50, epoch=2), 3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(50, missing_inside=1), 3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(50, Doubt.LOST), 3: CLEAN}, 2, 3),
        ((3,), (1,), {1: log(50), 3: CLEAN}, 2, 3),
        ((1,), (3,), {1: log(20), 2: CLEAN}, 2, (3,)),
        ((1,), (2, 3), {1: EMPTY}, 2, (2, 3)),
        ((1,), (2, 3), {1: EMPTY, 2: log(40)}, 2, 2),
        ((1,), (2, 3), {1: EMPTY, 2: EMPTY}, 2, (3,)),
        ((1,), (2, 3), {1: EMPTY, 2: EMPTY, 3: EMPTY}, 2, 1),
        ((1,), (2, 3), {1: log(30), 2: log(40)}, 3, (3,)),
        ((1,), (), {1: log(40), 2: CLEAN}, 2, (3,)),
        ((1,), (), {1: log(40)}, 1, 1),
        ((1,), (), {1: log(20), 2: CLEAN}, 1, 2),
        ((1,), (), {1: EMPTY, 2: CLEAN}, 1, (3,)),
        ((1,), (3,), {1: log(40), 2: log(45, epoch=2), 3: log(40)}, 2, 1),
        ((1,), (3,), {1: log(0), 2: CLEAN, 3: log(0)}, 2, 2),
        ((1,), (3,), {1: log(45, missing_front=24), 3: log(40)}, 2, 3),
        ((1,), (3,), {1: log(45, missing_front=24, high_watermark=45), 3: log(40)}, 2, 1),
        ((1,), (3,), {1: log(30), 3: log(40, epoch=-1, recorded_start=40)}, 2, 3),
    ],
)
def test_verdicts(isr, eligible, reports, min_isr, expected):
    assert verdict(isr, eligible, reports, min_isr) == expected


def test_only_a_candidate_that_is_online_delays_a_replica_that_is_not_in_doubt():
    assert verdict((1,), (3,), {3: CLEAN}, silent=[1]) == (1,)
    assert verdict((1,), (3,), {3: CLEAN}, silent=[2]) == 3


LONG_MS = 300_000
AHEAD = {"acknowledged": {1: LogEnd(2, 50)}}


def elected_after(isr, eligible, reports, min_isr=2, silent=(), unclean=False, restored=False, **more):
    """The leader and the time that it waits; None if there is none without another replica."""
    now = replace(state(-1, isr), eligibility=Eligibility(eligible, is_restored=restored))
    for ms in (0, BRIEF_WAIT_MS - 1, BRIEF_WAIT_MS, LONG_MS - 1, LONG_MS, 100 * LONG_MS):
        timing = {"ages_ms": dict.fromkeys(REPLICAS, ms), "open_ms": ms, "long_wait_ms": LONG_MS}
        ballot = Ballot(REPLICAS, now, {*reports, *silent}, reports, min_isr, **timing, **more)
        election = elect_by_reports(ballot, unclean_allowed=unclean, is_forced=False)
        if election.state is not None:
            return election.state.leader, ms
    return None


@pytest.mark.parametrize(
    ("isr", "eligible", "reports", "more", "expected"),
    [
        # A running replica that does not report.
        ((1,), (), {1: log(40)}, {"min_isr": 1, "silent": [2]}, (1, BRIEF_WAIT_MS)),
        ((1,), (2,), {1: log(40)}, {"silent": [2]}, None),
        ((1,), (2,), {1: log(40)}, {"silent": [2], "unclean": True}, (1, BRIEF_WAIT_MS)),
        ((1,), (2,), {1: log(40), 2: log(40)}, {"silent": [3]}, (1, 0)),
        ((1,), (2,), {2: CLEAN}, {"silent": [1]}, (2, BRIEF_WAIT_MS)),
        ((1,), (), {2: CLEAN}, {"silent": [1], "unclean": True}, None),
        ((1,), (), {2: CLEAN}, {"silent": [3], "unclean": True}, (2, BRIEF_WAIT_MS)),
        # One that stays away.
        ((1,), (2,), {1: log(40)}, {"min_isr": 1}, (1, BRIEF_WAIT_MS)),
        ((1,), (2,), {2: log(40)}, {"min_isr": 1}, (2, BRIEF_WAIT_MS)),
        ((1,), (2,), {1: log(20), 3: CLEAN}, {"min_isr": 1}, (3, BRIEF_WAIT_MS)),
        ((1,), (2,), {1: log(20, Doubt.LOST)}, {"min_isr": 1}, None),
        ((1,), (), {2: CLEAN}, {"min_isr": 1}, None),
        ((1,), (2,), {1: log(40)}, {}, None),
        ((1,), (2,), {1: log(40), 3: CLEAN}, {"unclean": True}, (1, 0)),
        # A last leader that has acknowledged more.
        ((1,), (2,), {2: CLEAN}, AHEAD, (2, LONG_MS)),
        ((1,), (2,), {2: CLEAN}, {**AHEAD, "silent": [1]}, (2, LONG_MS)),
        ((1,), (2,), {2: CLEAN}, {**AHEAD, "unclean": True}, (2, 0)),
        ((1,), (2,), {2: log(50, Doubt.NONE, epoch=2)}, AHEAD, (2, 0)),
        ((1,), (2,), {2: log(41, Doubt.NONE, epoch=3)}, AHEAD, (2, 0)),
        ((1,), (2,), {1: log(50, Doubt.NONE, epoch=2), 2: CLEAN}, AHEAD, (1, 0)),
        ((2,), (1,), {2: CLEAN}, AHEAD, (2, BRIEF_WAIT_MS)),
        ((3,), (2,), {2: CLEAN}, AHEAD, (2, 0)),
        # A restored ZooKeeper.
        ((1,), (), {1: CLEAN}, {"restored": True}, None),
        ((1,), (), {1: CLEAN, 3: log(50, epoch=4)}, {"restored": True}, (3, 0)),
        ((1,), (), {1: CLEAN, 3: EMPTY}, {"restored": True}, None),
        ((1,), (), {1: CLEAN, 3: log(50, epoch=4)}, {"restored": True, "min_isr": 1}, (3, LONG_MS)),
        ((1,), (), {1: CLEAN, 2: log(60, epoch=5), 3: EMPTY}, {"restored": True, "min_isr": 1}, (2, 0)),
        ((1,), (), {1: CLEAN}, {"restored": True, "unclean": True}, (1, BRIEF_WAIT_MS)),
    ],
)
def test_waits(isr, eligible, reports, more, expected):
    assert elected_after(isr, eligible, reports, **more) == expected


def test_no_replica_of_a_restored_isr_becomes_eligible():
    restored = replace(state(-1, (1, 2)), eligibility=Eligibility(is_restored=True))
    assert with_eligibility(restored, state(-1, (2,)), REPLICAS, 2).eligibility == restored.eligibility
    assert with_eligibility(restored, state(3, (3,)), REPLICAS, 2).eligibility.is_empty
    assert decode_eligibility(encode_eligibility(restored), restored).is_restored


def test_a_restore_that_release_0_5_has_recorded_is_read():
    stored = b'{"version":1,"leader_epoch":1004,"partition_epoch":7,"eligible":[],"unclean_epoch":-1,"restored":true}'
    voided = replace(state(-1, (1, 2)), leader_epoch=1004, partition_epoch=7)
    assert decode_eligibility(stored, voided) == Eligibility(is_stored=True, is_restored=True)


def history(rng):
    """Logs as lists of leader epochs, after commits, elections and ISR changes; and the committed records."""
    logs, now, committed = {each: [] for each in REPLICAS}, state(1, REPLICAS), []
    for epoch in range(1, 9):
        leader = rng.choice(now.isr + now.eligibility.replicas)
        isr = (leader, *(each for each in REPLICAS if each != leader and rng.random() < 0.6))
        now = with_eligibility(now, state(leader, isr), REPLICAS, 2)
        logs[leader] += [epoch] * rng.randint(1, 3)
        logs.update({each: list(logs[leader]) for each in isr})
        committed = list(logs[leader]) if len(isr) > 1 else committed
        logs[leader] += [epoch] * rng.randint(0, 3)
    return logs, with_eligibility(now, replace(now, leader=-1, isr=now.isr[-1:]), REPLICAS, 2), committed


@pytest.mark.parametrize("seed", sized.seeds(5))
def test_whoever_returns_first_the_leader_has_every_committed_record(seed):
    rng = Random(seed)
    for _ in range(200):
        logs, now, committed = history(rng)
        bad = rng.choice(REPLICAS)
        logs[bad] = logs[bad][: rng.randint(0, len(logs[bad]))]
        doubts = {each: rng.choice((Doubt.UNSURE, Doubt.LOST if each == bad else Doubt.NONE)) for each in REPLICAS}
        for order in permutations(REPLICAS):
            reports, leader = {}, -1
            for each in order:
                reports[each] = log(len(logs[each]), doubts[each], logs[each][-1] if logs[each] else -1)
                if (leader := Ballot(REPLICAS, now, reports.keys(), reports, 2).verdict().leader) != -1:
                    break
            assert logs[leader][: len(committed)] == committed, (now, logs, doubts, order)


@pytest.mark.parametrize("change", [{"partition_epoch": 1}, {"leader_epoch": 8}])
def test_stored_eligibility_holds_for_one_write_of_the_state(change):
    stored = state(1, (1,), (2, 3), unclean_epoch=5)
    data = encode_eligibility(stored)
    assert decode_eligibility(data, stored) == Eligibility((2, 3), 5, is_stored=True)
    assert decode_eligibility(data, replace(stored, **change)) == Eligibility(is_stored=True)


@pytest.mark.parametrize("data", [None, b"", b"[]", b'{"leader_epoch":7,"partition_epoch":0,"eligible":"2"}'])
def test_unreadable_eligibility_names_no_replica(data):
    assert decode_eligibility(data, state(1, (1,))) == Eligibility(is_stored=True)
