"""Share partitions through slow and failing stores, leader changes and the passing of time."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from odradek.broker.config.keys.share_group import OffsetReset
from odradek.broker.coordinators.share.persister import RecordState, StateBatch
from odradek.broker.coordinators.share.shard import merge
from odradek.broker.share_partitions.dead_letters.letters import Cause
from odradek.broker.share_partitions.manager import SWEEP_MS
from odradek.broker.share_partitions.record_states import FINAL
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import RETRY_MS
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.errors import ErrorCode as E
from tests import sized
from tests.unit.broker.share_partitions.leaders import ACCEPT, LOCK_MS, REJECT, RELEASE, RENEW, Leader


def holding(count, **settings):
    """A leader, and a member that holds all of its records."""
    leader = Leader(**settings)
    leader.append(count)
    member = leader.join("a")
    assert leader.fetch(member) == [(0, count - 1, 1)]
    return leader, member


def successor(leader):
    leader.log.leader_epoch += 1
    leader.store.is_holding = False
    following = Leader(leader.log, leader.store)
    following.settings = leader.settings
    return following


def test_the_final_states():
    assert {RecordState.ACKNOWLEDGED, RecordState.ARCHIVED} == FINAL


def test_an_acknowledgement_is_confirmed_when_it_is_stored_and_later_ones_share_a_write():
    leader, member = holding(9)
    store, before = leader.store, leader.store.writes
    store.is_holding = True
    done = [leader.acknowledge(member, (first, first + 2, ACCEPT)) for first in (3, 0, 6)]
    assert done == [[], [], []]
    store.finish()
    assert (done, store.start, store.complete_count) == ([[E.NONE], [], []], 0, 3)
    store.finish()
    assert (done, store.start, store.complete_count, store.writes - before) == ([[E.NONE]] * 3, 9, 0, 2)


def test_the_acknowledgements_of_a_turn_share_a_write():
    leader, member = holding(9)
    before = leader.store.writes
    with leader.partitions.shared_writes():
        done = [leader.acknowledge(member, (first, first + 2, ACCEPT)) for first in (3, 0, 6)]
        assert done == [[], [], []]
    assert (done, leader.store.start, leader.store.writes - before) == ([[E.NONE]] * 3, 9, 1)


def test_while_a_directory_is_held_a_new_member_has_the_state_read_later_and_nothing_is_unloaded(monkeypatch):
    leader, member = holding(3)
    with monkeypatch.context() as patch:
        patch.setattr(leader.partitions.disks, "is_blocking", True)
        patch.setattr(leader.log, "is_leader", False)  # its calls fail
        late = leader.join("late")
        leader.partitions.sweep()
    assert leader.acknowledge(member, (0, 2, ACCEPT)) == [E.NONE]
    leader.store.is_holding = True
    with monkeypatch.context() as patch:
        patch.setattr(leader.partitions.disks, "is_blocking", True)
        leader.join("later")
    leader.append(1)
    assert leader.fetch(late) == []
    leader.store.finish()
    assert leader.fetch(late) == [(3, 3, 1)]


def test_a_repeated_acknowledgement_is_not_confirmed_before_the_first_is_stored():
    leader, member = holding(3)
    leader.store.is_holding = True
    leader.acknowledge(member, (0, 2, ACCEPT))
    repeated = leader.acknowledge(member, (0, 2, ACCEPT))
    assert repeated == []
    leader.store.finish()
    assert repeated == [E.NONE]


def test_a_failed_write_is_reported_and_repeated_and_a_release_waits_for_it():
    leader, member = holding(4)
    leader.store.is_holding = True
    done = leader.acknowledge(member, (0, 1, ACCEPT), (2, 3, RELEASE))
    leader.store.finish(E.REQUEST_TIMED_OUT, takes_effect=False)
    assert done == [E.COORDINATOR_NOT_AVAILABLE]
    waiting = leader.wait(member, max_wait_ms=60_000)
    leader.advance(RETRY_MS)
    assert waiting == []
    leader.store.finish()
    assert (waiting, leader.store.start) == ([[(2, 3, 2)]], 2)


def test_failed_writes_are_warned_of_once_if_they_last(caplog):
    leader, member = holding(2)
    leader.store.is_holding = True
    for offset in range(2):
        caplog.clear()
        leader.acknowledge(member, (offset, offset, ACCEPT))
        for warnings in (0, 0, 1, 1):
            leader.store.finish(E.REQUEST_TIMED_OUT, takes_effect=False)
            assert caplog.text.count("cannot load or store the state") == warnings
            leader.advance(RETRY_MS)
        leader.store.finish()


def test_a_new_leader_delivers_what_was_held_or_released_and_the_old_one_is_fenced():
    old, member = holding(8)
    old.acknowledge(member, (0, 0, ACCEPT), (2, 3, ACCEPT), (4, 4, RELEASE), (5, 5, REJECT))
    new = successor(old)
    assert new.fetch(new.join("b")) == [(1, 1, 1), (4, 4, 2), (6, 7, 1)]
    old.log.leader_epoch -= 1  # it has not heard of the election
    assert old.acknowledge(member, (1, 1, ACCEPT)) == [E.NOT_LEADER_OR_FOLLOWER]


def test_locks_survive_a_new_epoch_of_the_same_leader():
    leader, member = holding(3)
    leader.log.leader_epoch += 1
    assert leader.fetch(leader.join("b")) == []
    assert leader.acknowledge(member, (0, 2, ACCEPT)) == [E.NONE]
    assert (leader.store.leader_epoch, leader.store.start) == (1, 3)


def test_a_leader_that_missed_an_epoch_takes_over_what_the_other_stored():
    old, member = holding(6)
    between = successor(old)
    other = between.join("b")
    between.fetch(other)
    between.acknowledge(other, (0, 0, ACCEPT), (2, 3, ACCEPT))
    old.log.leader_epoch += 1
    assert old.fetch(member) == []
    old.advance(LOCK_MS)
    assert old.fetch(member) == [(1, 1, 2), (4, 5, 2)]


@pytest.mark.parametrize(("kind", "topic"), [(ACCEPT, ""), (REJECT, ""), (REJECT, "dlq.t")])
def test_an_end_that_is_stored_after_a_missed_epoch_outranks_the_releases_of_that_epoch(kind, topic):
    old, member = holding(3, dead_letter_topic=topic)
    old.store.is_holding = True
    old.acknowledge(member, (2, 2, ACCEPT))
    old.store.finish(E.REQUEST_TIMED_OUT)
    done = old.acknowledge(member, (1, 1, kind))  # waits for the retry
    between = successor(old)
    other = between.join("b")
    for count in (1, 2):
        assert between.fetch(other) == [(0, 1, count)]
        between.acknowledge(other, (0, 1, RELEASE))
    old.log.leader_epoch += 1
    old.join("c")
    old.advance(RETRY_MS)
    assert done == [E.NONE]
    stored = StateBatch(1, 1, *old.store.states[1])
    assert stored.state != RecordState.AVAILABLE
    assert merge([StateBatch(1, 1, RecordState.AVAILABLE, 2)], [stored], 0) == [stored]


def test_losing_the_leadership_ends_every_waiting_fetch():
    leader, _ = holding(1)
    waiting = [leader.wait(leader.join(str(number))) for number in range(99)]
    leader.log.is_leader = False
    leader.append(0)
    assert waiting == [[E.NOT_LEADER_OR_FOLLOWER]] * 99


def test_nothing_is_delivered_until_the_first_start_offset_is_stored():
    leader = Leader(offset_reset=OffsetReset("latest"))
    leader.append(5)
    leader.store.is_holding = True
    waiting = leader.wait(leader.join("a"))
    leader.advance(1)
    leader.store.finish()
    leader.append(2)
    assert waiting == []
    leader.store.finish()
    assert (waiting, leader.store.start) == ([[(5, 6, 1)]], 5)


@pytest.mark.parametrize("state_epoch", [1, 2])
def test_a_new_member_sees_reset_offsets(state_epoch):
    """With the same state epoch, the group has been deleted and created again."""
    leader, member = holding(5)
    leader.acknowledge(member, (0, 4, ACCEPT))
    leader.store.state_epoch, leader.store.start = state_epoch, 2
    assert leader.fetch(leader.join("b")) == [(2, 4, 1)]


def test_a_renewal_restarts_the_lock_of_its_records_only():
    leader, member = holding(4)
    leader.advance(LOCK_MS - 100)
    assert leader.acknowledge(member, (1, 2, RENEW)) == [E.NONE]
    leader.advance(100)
    other = leader.join("b")
    assert leader.fetch(other) == [(0, 0, 2), (3, 3, 2)]
    leader.advance(LOCK_MS - 100)
    assert leader.fetch(other) == [(1, 2, 2)]


def test_the_locks_of_a_partition_share_one_timer_that_ends_after_them():
    leader, member = holding(4)
    tasks = leader.scheduler.size
    leader.append(1)
    assert leader.fetch(member) == [(4, 4, 1)]
    assert leader.scheduler.size == tasks
    leader.acknowledge(member, (0, 4, ACCEPT))
    leader.advance(LOCK_MS)
    assert leader.scheduler.size == tasks - 1


def test_a_shorter_lock_expires_before_an_earlier_longer_one():
    leader, member = holding(1)
    leader.settings = leader.settings._replace(lock_duration_ms=1_000)
    leader.append(1)
    assert leader.fetch(member) == [(1, 1, 1)]
    leader.advance(1_000)
    assert leader.fetch(leader.join("b")) == [(1, 1, 2)]


def test_the_log_start_offset_ends_held_and_released_records():
    leader, member = holding(10)
    leader.acknowledge(member, (5, 9, RELEASE))
    leader.log.start = 7
    assert leader.fetch(member) == [(7, 9, 2)]
    assert leader.acknowledge(member, (0, 4, ACCEPT)) == [E.NONE]
    assert leader.store.start == 7


def test_a_long_gap_is_passed_without_a_delivery():
    leader = Leader()
    leader.log.gaps = set(range(10_000))
    leader.append(10_002)
    waiting = leader.wait(leader.join("a"))
    for _ in range(20):
        leader.advance(1)
    assert (waiting, leader.store.start) == ([[(10_000, 10_001, 1)]], 10_000)


def test_a_fetch_waits_for_min_bytes_until_its_time_is_up():
    leader, member = holding(1)
    waiting = leader.wait(member, min_bytes=300)
    leader.append(2)
    assert waiting == []
    leader.append(1)
    assert waiting == [[(1, 3, 1)]]
    waiting = leader.wait(member, min_bytes=300)
    leader.append(1)
    leader.advance(500)
    assert waiting == [[(4, 4, 1)]]


def test_a_client_that_has_gone_acquires_nothing():
    leader, member = holding(1)
    gone = leader.wait(leader.join("b"), is_gone=lambda: True)
    leader.append(1)
    assert (gone, leader.fetch(member)) == ([[]], [(1, 1, 1)])


def test_dead_letters_are_sent_once_stored_retried_and_resumed_by_a_new_leader():
    old, member = holding(3, dead_letter_topic="dlq.x")
    old.store.is_holding = True
    old.acknowledge(member, (0, 1, REJECT))
    assert old.letters == []
    old.store.finish()
    old.letters.pop()[1](ApiError(E.NOT_LEADER_OR_FOLLOWER))
    old.advance(RETRY_MS)
    assert (len(old.letters), old.store.start) == (1, 0)
    new = successor(old)
    assert new.fetch(new.join("b")) == [(2, 2, 1)]
    expected = [(offset, offset, 1, Cause.REJECTED, b"t" * 16) for offset in (0, 1)]
    assert [letters[2:] for letters, _ in new.letters] == expected
    for _, on_done in new.letters:
        on_done(None)
    assert new.store.start == 2


def test_a_partition_without_sessions_is_unloaded_once_everything_is_stored():
    leader, member = holding(2)
    leader.store.is_holding = True
    leader.partitions.on_disconnect(member.connection_id)
    leader.advance(SWEEP_MS)
    assert len(leader.partitions.loaded()) == 1
    leader.store.finish()
    leader.advance(SWEEP_MS)
    assert leader.partitions.loaded() == []


def test_sessions_are_limited_but_a_member_can_restart_its_own():
    sessions = ShareSessions(1)
    first = sessions.open("g", "a", "old")
    with pytest.raises(ApiError, match=r"group\.share\.max\.share\.sessions"):
        sessions.open("g", "b", "other")
    assert sessions.open("g", "a", "new") is first
    assert (sessions.disconnect("old"), sessions.disconnect("new")) == ([], [first])
    assert sessions.open("g", "b", "other").epoch == 1


@pytest.mark.parametrize("seed", sized.seeds(30))
def test_random_members_stores_and_leaders(seed):
    """No record is held twice or delivered after a confirmed accept, and each ends for a reason."""
    chance = random.Random(seed)
    leader = Leader(max_record_locks=100)
    leader.log.gaps = set(chance.sample(range(400), 40))
    leader.append(400)
    held, confirmed, ended, counts, pending = {}, set(), set(leader.log.gaps), Counter(), []
    members = [leader.join(name) for name in "abc"]
    for step in range(20_000):
        if leader.store.start == 400:
            break
        leader.store.is_holding = step < 1500
        member, action = chance.choice(members), chance.random()
        if action < 0.3:
            for first, last, count in leader.fetch(member, chance.randint(1, 30)):
                for offset in range(first, last + 1):
                    assert offset not in held.keys() | confirmed | leader.log.gaps
                    assert counts[offset] <= count <= 5
                    held[offset], counts[offset] = member, count
                    ended |= {offset} if count == 5 else set()
        elif action < 0.6:
            own = [offset for offset in sorted(held) if held[offset] is member and chance.random() < 0.7]
            acks = [(offset, offset, chance.choice([ACCEPT, ACCEPT, RELEASE, REJECT])) for offset in own]
            held = {offset: holder for offset, holder in held.items() if offset not in own}
            ended |= {offset for offset, _, kind in acks if kind is not RELEASE}
            pending.append((leader.acknowledge(member, *acks), {at for at, _, kind in acks if kind is ACCEPT}))
        elif action < 0.97 and leader.store.held:
            is_lost = chance.random() < 0.1
            leader.store.finish(is_lost and E.REQUEST_TIMED_OUT, takes_effect=not is_lost or chance.random() < 0.5)
            leader.advance(RETRY_MS if is_lost else 0)
        elif 0.97 < action < 0.98:
            leader.log.leader_epoch += 1
        elif action > 0.99:
            leader.store.held.clear()
            leader, held, counts = successor(leader), {}, Counter()
            members = [leader.join(name) for name in "abc"]
        confirmed |= {offset for done, offsets in pending if done == [E.NONE] for offset in offsets}
        pending = [each for each in pending if not each[0]]
        assert all(each.in_flight[0] <= 130 for each in leader.partitions.loaded())
    assert leader.store.start == 400
    assert ended == set(range(400))
