"""A replica's state machine: its rules for every state and event, and the orders of events that matter."""

from functools import reduce
from itertools import product
from typing import get_args
from unittest.mock import Mock

import pytest

from odradek.broker.replication.replica import events as e
from odradek.broker.replication.replica.machine import TABLE, Replica, transition
from odradek.broker.replication.replica.state import (
    GUARDED,
    UNGUARDED,
    Dispute,
    Drain,
    IsrMembership,
    OnlyCopy,
    ReplicaState,
    Role,
    StoreWait,
    awaits_controller,
    is_outdated_leader,
    may_lead,
    may_serve,
    must_describe_log,
)
from odradek.log.partition.local.changes import Changes
from odradek.network.protocol.replica_tags import Doubt, Guidance, History

EPOCH, BOTH = 5, (False, True)
STATES = [
    ReplicaState(role, 2, EPOCH - 1, doubt, wait, dispute, History.OWN, EPOCH, membership, guidance)
    for role, doubt, wait, dispute, membership, guidance in product(
        Role, Doubt, StoreWait, (None, Dispute(2, 7)), IsrMembership, (GUARDED, UNGUARDED)
    )
]
STATES += [ReplicaState(role, doubt=Doubt.UNSURE, history=history) for role, history in product(Role, History)]
STATES += [ReplicaState(role, 2, EPOCH - 1, told_epoch=EPOCH - 1, drain=drain) for role, drain in product(Role, Drain)]
EVENTS = [
    *(kind(epoch) for kind, epoch in product((e.DrainBegun, e.Chosen), (EPOCH - 1, EPOCH))),
    *map(e.DrainEnded, BOTH),
    *(e.Started(*each) for each in product(Doubt, History)),
    *map(e.HistoryFound, History),
    *(e.Told(EPOCH + 1, GUARDED, *each) for each in product(BOTH, BOTH, e.Finding)),
    *(e.Leads(1, EPOCH, 9, *each) for each in product(BOTH, repeat=4)),
    *(e.IsrChanged(*each) for each in product((EPOCH - 1, EPOCH), BOTH)),
    *map(e.IsrCommitted, BOTH),
    *map(e.StoreCompared, StoreWait),
    *(
        e.Follows(2, EPOCH),
        e.LeaderGone(EPOCH, 4),
        e.Cleared(),
        e.LostRecords(),
        e.DamageFound(),
        e.Disputes(3, 8),
        e.Fetched(),
    ),
    *(e.StoreAdopted(20), e.EpochNeeded(99), e.AppendsFenced(3), e.OnlyCopyJudged(OnlyCopy.MISSING)),
]
ROLES = {e.Leads: Role.LEADER, e.Follows: Role.FOLLOWER, e.LeaderGone: Role.CANDIDATE, e.Cleared: Role.NONE}
ROLE = "role leader_id leader_epoch drain"
MAY_CHANGE = {
    e.Started: "doubt history dispute",
    e.HistoryFound: "doubt history dispute",
    e.Told: "told_epoch wanted_epoch guidance unclean_epoch doubt membership store_wait drain",
    e.Leads: f"{ROLE} doubt store_wait dispute has_eligible unclean_epoch led_from led_up_to history",
    e.Follows: f"{ROLE} dispute led_up_to",
    e.LeaderGone: f"{ROLE} led_up_to",
    e.Cleared: "role leader_id membership dispute drain",
    e.IsrChanged: "membership doubt store_wait drain",
    e.IsrCommitted: "has_eligible",
    e.LostRecords: "doubt",
    e.DamageFound: "doubt",
    e.Disputes: "dispute",
    e.Fetched: "store_wait",
    e.StoreCompared: "store_wait",
    e.StoreAdopted: "led_from",
    e.EpochNeeded: "wanted_epoch",
    e.AppendsFenced: "fence",
    e.OnlyCopyJudged: "only_copy",
    e.DrainBegun: "drain",
    e.Chosen: "drain",
    e.DrainEnded: "drain",
}


def after(*events):
    return reduce(transition, events, ReplicaState())


def test_the_table_and_this_test_have_every_event():
    kinds = set(get_args(e.Event))
    assert {kind for row in TABLE.values() for kind in row} == set(map(type, EVENTS)) == set(MAY_CHANGE) == kinds


@pytest.mark.parametrize("kind", MAY_CHANGE, ids=lambda kind: kind.__name__)
def test_every_state_takes_the_event_by_the_rules(kind):
    changed = set()
    for state, event in product(STATES, (each for each in EVENTS if type(each) is kind)):
        found = transition(state, event)
        changed.update(name for name, old, new in zip(state._fields, state, found, strict=True) if old != new)
        assert found.role is ROLES.get(kind, state.role)
        assert transition(found, event) == found or kind is e.Told, "an event that is repeated changes nothing"
        if found.doubt < state.doubt:
            has_rejoined = state.membership is IsrMembership.OUT and found.is_in_isr
            is_elected = state.role is not Role.LEADER and found.role is Role.LEADER
            is_new = kind is e.Started or (kind is e.Told and event.finding is e.Finding.CREATED)
            assert has_rejoined or is_elected or is_new, (state, event)
    assert set() < changed <= set(MAY_CHANGE[kind].split())


def test_what_follows_from_every_state():
    for state in STATES:
        is_counted_on_in_doubt = state.doubt and state.is_in_isr and state.guidance.is_guarded
        if is_counted_on_in_doubt:
            assert must_describe_log(state)
            assert may_lead(state) is (state.role is Role.LEADER)
            assert awaits_controller(state) is (state.role is not Role.CANDIDATE)
        if not state.doubt and state.dispute is None:
            assert may_lead(state)
            assert not awaits_controller(state)
            assert must_describe_log(state) is (state.role in (Role.NONE, Role.CANDIDATE))


def test_the_wish_of_a_deposed_leader_ends_with_its_epoch():
    wishing = ReplicaState(told_epoch=1, wanted_epoch=1002)
    assert transition(wishing, e.Told(1, GUARDED, is_in_isr=True)).wanted_epoch == 1002
    assert transition(wishing, e.Told(2, GUARDED, is_in_isr=True)).wanted_epoch == -1


def test_a_doubt_ends_when_the_replica_has_left_the_isr_and_joined_it_again():
    listed = (e.Started(Doubt.UNSURE), e.Told(1, GUARDED, is_in_isr=True), e.Follows(2, EPOCH), e.IsrChanged(1, True))
    assert awaits_controller(after(*listed))
    assert not awaits_controller(after(*listed, e.IsrChanged(1, False)))
    assert after(*listed, e.IsrChanged(0, False), e.IsrChanged(1, True)).doubt is Doubt.UNSURE
    assert after(*listed, e.IsrChanged(1, False), e.IsrChanged(1, True)).doubt is Doubt.NONE


def test_a_drain_is_of_one_leader_epoch_and_only_a_role_ends_a_handover():
    leading = (e.Told(1, GUARDED, True, True), e.Leads(1, 1, 9))
    draining, bumped = (*leading, e.DrainBegun(1)), (e.Told(2, GUARDED, True, True), e.Leads(1, 2, 9))
    assert after(*draining, e.Told(1, GUARDED, True, True)).drain is Drain.DRAINING
    for events in (
        (*leading, e.DrainBegun(0)),
        (*leading, e.Chosen(1)),
        (*draining, e.DrainEnded()),
        (*draining, *bumped),
    ):
        assert after(*events).drain is Drain.NONE
    for news in (e.Told(2, GUARDED, True), e.IsrChanged(2, True), e.DrainEnded(is_final=True)):
        assert after(*draining, news, e.DrainEnded()).drain is Drain.HANDED_OVER
        assert after(*draining, news, e.Follows(2, 2)).drain is Drain.NONE


def test_only_a_replica_that_was_chosen_leads_in_doubt():
    assert not may_lead(after(e.Started(Doubt.UNSURE), e.Told(1, GUARDED, True, True)))
    assert may_lead(after(e.Started(Doubt.UNSURE), e.Told(1, Guidance(is_chosen=True), True, True)))


def test_the_leader_and_its_epoch_change_with_the_role_and_not_with_the_request():
    replica = Replica("t-0")
    for event, role, is_outdated in (
        (e.Told(1, GUARDED, True, True), (False, None, -1), False),
        (e.Leads(1, 1, 9), (True, 1, 1), False),
        (e.Told(2, GUARDED, True), (True, 1, 1), True),
        (e.Follows(2, 2), (False, 2, 2), False),
        (e.LeaderGone(3, 9), (False, -1, 3), False),
        (e.Cleared(), (False, None, 3), False),
    ):
        state = replica.take(event)
        assert ((replica.is_leader, state.leader_id, replica.leader_epoch), is_outdated_leader(state)) == (
            role,
            is_outdated,
        )


@pytest.mark.parametrize("is_final", [False, True])
def test_the_end_of_a_drain_is_announced_only_if_fetches_are_refused_from_then_on(is_final):
    changes, watcher = Changes(), Mock()
    replica = Replica("t-0", changes)
    for event in (e.Told(1, GUARDED, True, True), e.Leads(1, 1, 9)):
        replica.take(event)
    changes.watch(watcher, reads_to_end=True)
    replica.take(e.DrainBegun(1))
    replica.take(e.DrainEnded(is_final=is_final))
    assert (replica.takes_writes, watcher.mark.called) == (not is_final, is_final)


def test_changes_of_role_and_doubt_are_logged_and_so_is_a_dropped_event(caplog):
    caplog.set_level("DEBUG", "broker.replication.replica.machine")
    replica = Replica("t-0")
    for event in (
        e.Started(Doubt.UNSURE),
        e.Follows(2, 1),
        e.IsrCommitted(True),
        e.LostRecords(),
        e.Fetched(),
        e.Cleared(),
    ):
        replica.take(event)
    assert [(each.levelname, each.getMessage()) for each in caplog.records] == [
        ("DEBUG", "t-0: the doubt changes from NONE to UNSURE (Started)"),
        ("DEBUG", "t-0: the role changes from NONE to FOLLOWER"),
        ("DEBUG", "t-0: dropping the event IsrCommitted in the role FOLLOWER"),
        ("INFO", "t-0: the doubt changes from UNSURE to LOST (LostRecords)"),
        ("INFO", "t-0: the role changes from FOLLOWER to NONE"),
    ]


@pytest.mark.parametrize(
    ("leads", "wins", "wait"),
    [(True, False, StoreWait.UNTIL_COMPARED), (True, True, StoreWait.BRIEF), (False, False, StoreWait.NONE)],
    ids=["elected from outside the ISR", "elected uncleanly, with records", "joined as a follower"],
)
def test_only_following_a_leader_ends_the_wait_of_a_log_that_was_lost(leads, wins, wait):
    replica = Replica("t-0")
    for event in (
        e.Started(Doubt.LOST),
        e.Told(1, GUARDED, is_in_isr=False),
        e.Told(2, Guidance(unclean_epoch=2 if wins else -1), is_in_isr=True, is_leader=leads),
        e.Leads(1, 2, 9, has_records=True, is_tiered=True),
    ):
        replica.take(event)
    assert (replica.state.store_wait, replica.takes_writes) == (wait, wait is StoreWait.NONE)


def test_a_leader_that_is_elected_again_without_having_stepped_down_goes_on_serving():
    """It was told to follow a broker that it did not know to be alive. No store would end a wait that began now."""
    leading = (e.Told(1, GUARDED, True, True), e.Leads(1, 1, 9), e.DamageFound())
    assert may_serve(after(*leading, e.Told(2, GUARDED, False), e.Told(3, GUARDED, True, True), e.Leads(1, 3, 9)))


@pytest.mark.parametrize("history", History)
def test_a_log_that_stays_out_of_the_isr_neither_serves_nor_leads_unless_it_is_chosen(history):
    started = after(e.Started(Doubt.NONE, history), e.Told(EPOCH, GUARDED, True), e.Follows(2, EPOCH))
    assert (started.history, may_serve(started), may_lead(started)) == (history, *[not history.stays_out] * 2)
    assert transition(started, e.Leads(1, EPOCH + 1, 9)).history is History.OWN
