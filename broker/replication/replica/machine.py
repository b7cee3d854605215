"""The changes of a replica's state, as the table that is executed.

`TABLE` says for each role which events count, with the next role and the effect on the rest of the state. Threads race
with changes of role, so an event that a role does not list has come too late: it is logged, and changes nothing.

No effect touches a disk or the partition's lock. So events take effect at once and in order, also while a disk hangs.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from odradek.broker.cluster.metadata_cache import NO_LEADER
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.acknowledged import Acknowledged
from odradek.broker.replication.replica.events import Event, Finding
from odradek.broker.replication.replica.state import (
    Dispute,
    Drain,
    IsrMembership,
    ReplicaState,
    Role,
    StoreWait,
    may_serve,
)
from odradek.log.partition.local.changes import UNWATCHED, Changes
from odradek.network.protocol.replica_tags import Doubt, History
from odradek.platform.interning import interned

logger = logging.getLogger("broker.replication.replica.machine")

_WAIT_BY_DOUBT = {Doubt.NONE: StoreWait.NONE, Doubt.UNSURE: StoreWait.BRIEF, Doubt.LOST: StoreWait.UNTIL_COMPARED}

Row = dict[type, tuple[Role, Callable[[ReplicaState, Any], ReplicaState]]]

_UNSEEN = events.DrainBegun, events.Chosen, events.DrainEnded, events.OnlyCopyJudged
"""A fetch observes these only if they hand the partition over. Otherwise its reader need not look again."""

_CHANGING = threading.Lock()
"""For all replicas: a transition waits for nothing."""


def _told(state: ReplicaState, told: events.Told) -> ReplicaState:
    found = {Finding.CREATED: Doubt.NONE, Finding.MISSING: Doubt.LOST, Finding.REASSIGNED: state.doubt or Doubt.UNSURE}
    state = (state if told.is_leader else _hear_of(state, told.leader_epoch))._replace(
        told_epoch=told.leader_epoch,
        wanted_epoch=state.wanted_epoch if told.leader_epoch == state.told_epoch else -1,
        guidance=told.guidance,
        unclean_epoch=max(state.unclean_epoch, told.guidance.unclean_epoch),
        doubt=found.get(told.finding, state.doubt),
    )
    return _with_membership(state, is_in_isr=told.is_in_isr, is_leader=told.is_leader)


def _isr_changed(state: ReplicaState, change: events.IsrChanged) -> ReplicaState:
    if change.leader_epoch > state.told_epoch:  # the end of a reassignment sends its old leader no LeaderAndIsr
        if state.role is Role.LEADER and not change.is_assigned:  # one that was away gets no StopReplica either
            return state._replace(drain=Drain.HANDED_OVER)
        return _hear_of(state, change.leader_epoch)
    if change.leader_epoch < state.told_epoch or change.is_in_isr == state.is_in_isr:
        return state
    return _with_membership(state, is_in_isr=change.is_in_isr, is_leader=False)


def _hear_of(state: ReplicaState, leader_epoch: int) -> ReplicaState:
    """Mark a draining replica as handed over if another broker leads in a later epoch."""
    is_replaced = state.drain is Drain.DRAINING and leader_epoch > state.leader_epoch
    return state._replace(drain=Drain.HANDED_OVER) if is_replaced else state


def _with_membership(state: ReplicaState, *, is_in_isr: bool, is_leader: bool) -> ReplicaState:
    if is_in_isr and state.membership is IsrMembership.OUT:
        # One that was elected from outside the ISR has caught up with nobody. Only the store ends a leader's wait.
        wait = _needed_wait(state) if is_leader else StoreWait.NONE
        state = state._replace(doubt=Doubt.NONE, store_wait=state.store_wait if state.role is Role.LEADER else wait)
    return state._replace(membership=IsrMembership.IN if is_in_isr else IsrMembership.OUT)


def _lead_on(state: ReplicaState, leads: events.Leads) -> ReplicaState:
    is_unclean = leads.is_recovering and not state.guidance.is_guarded
    unclean_epoch = leads.leader_epoch if is_unclean else state.unclean_epoch
    state = _under(state, leads.leader_id, max(state.leader_epoch, leads.leader_epoch))
    return state._replace(
        has_eligible=state.guidance.has_eligible, unclean_epoch=unclean_epoch, machines=leads.machines
    )


def _take_over(state: ReplicaState, leads: events.Leads) -> ReplicaState:
    """Make the replica the leader.

    Its doubt ends, apart from what only the store can tell. Records win over the store by an unclean election.
    """
    state, wait = _lead_on(state, leads), _needed_wait(state)
    if not leads.is_tiered:
        wait = StoreWait.BRIEF if leads.may_be_stored and wait is StoreWait.UNTIL_COMPARED else StoreWait.NONE
    elif leads.has_records and state.unclean_epoch == leads.leader_epoch:
        wait = min(wait, StoreWait.BRIEF)
    return state._replace(doubt=Doubt.NONE, history=History.OWN, store_wait=wait, led_from=leads.end_offset)


def _needed_wait(state: ReplicaState) -> StoreWait:
    return max(state.store_wait, _WAIT_BY_DOUBT[state.doubt])


def _under(state: ReplicaState, leader_id: int, leader_epoch: int) -> ReplicaState:
    return state._replace(leader_id=leader_id, leader_epoch=leader_epoch, drain=Drain.NONE, dispute=None, led_up_to=-1)


def _lose_leader(state: ReplicaState, gone: events.LeaderGone) -> ReplicaState:
    return state._replace(leader_id=NO_LEADER, leader_epoch=gone.leader_epoch, drain=Drain.NONE)


def _step_down(state: ReplicaState, gone: events.LeaderGone) -> ReplicaState:
    return _lose_leader(state, gone)._replace(led_up_to=max(state.led_from, gone.high_watermark))


def _clear(state: ReplicaState, _: events.Cleared) -> ReplicaState:
    return state._replace(leader_id=None, drain=Drain.NONE, membership=IsrMembership.UNKNOWN, dispute=None)


def _plan(drain: Drain, state: ReplicaState, planned: events.DrainBegun | events.Chosen) -> ReplicaState:
    """Give the replica its part in a planned change of leader, if that is for its current epoch.

    The ISR is not checked: the controller has chosen from it, and may know of a change first.
    """
    is_current = state.leader_epoch == state.told_epoch == planned.leader_epoch
    return state._replace(drain=drain) if is_current else state


def _end_drain(state: ReplicaState, ended: events.DrainEnded) -> ReplicaState:
    has_left = state.drain is Drain.HANDED_OVER or (state.drain is Drain.DRAINING and ended.is_final)
    return state._replace(drain=Drain.HANDED_OVER if has_left else Drain.NONE)


def _lose(state: ReplicaState, _: object) -> ReplicaState:
    return state._replace(doubt=Doubt.LOST)


def _with_history(state: ReplicaState, found: events.HistoryFound | events.Started) -> ReplicaState:
    """Take the history that was found. A log that stays out of the ISR is in doubt, so that it resigns from one."""
    doubt = state.doubt or (Doubt.UNSURE if found.history.stays_out else Doubt.NONE)
    return state._replace(history=found.history, doubt=doubt, dispute=None)


def _start(state: ReplicaState, started: events.Started) -> ReplicaState:
    return _with_history(state._replace(doubt=started.doubt), started)


def _row(role: Role, own: dict[type, Callable[[ReplicaState, Any], ReplicaState]]) -> Row:
    """The events of every role, and the role's `own`, which do not change it."""
    is_leader = role is Role.LEADER
    return {
        events.Leads: (Role.LEADER, _lead_on if is_leader else _take_over),
        events.Follows: (Role.FOLLOWER, lambda state, event: _under(state, event.leader_id, event.leader_epoch)),
        events.LeaderGone: (Role.CANDIDATE, _step_down if is_leader else _lose_leader),
        events.Cleared: (Role.NONE, _clear),
        events.Told: (role, _told),
        events.IsrChanged: (role, _isr_changed),
        events.LostRecords: (role, _lose),
        events.OnlyCopyJudged: (role, lambda state, event: state._replace(only_copy=event.verdict)),
        events.DrainEnded: (role, _end_drain),
        events.AppendsFenced: (role, lambda state, event: state._replace(fence=event.fence)),
        **{event: (role, effect) for event, effect in own.items()},
    }


TABLE: dict[Role, Row] = {
    Role.NONE: _row(Role.NONE, {events.Started: _start, events.HistoryFound: _with_history}),
    Role.CANDIDATE: _row(Role.CANDIDATE, {}),
    Role.FOLLOWER: _row(
        Role.FOLLOWER,
        {
            events.Disputes: lambda state, event: state._replace(dispute=Dispute(*event)),
            events.HistoryFound: _with_history,
            events.Chosen: partial(_plan, Drain.CHOSEN),
            events.Fetched: lambda state, _: state._replace(store_wait=StoreWait.NONE),
        },
    ),
    Role.LEADER: _row(
        Role.LEADER,
        {
            events.IsrCommitted: lambda state, event: state._replace(has_eligible=event.has_eligible),
            events.DamageFound: _lose,
            events.DrainBegun: partial(_plan, Drain.DRAINING),
            events.StoreCompared: lambda state, event: state._replace(store_wait=event.wait),
            events.StoreAdopted: lambda state, event: state._replace(led_from=event.end_offset),
            events.EpochNeeded: lambda state, event: state._replace(wanted_epoch=event.epoch),
        },
    ),
}


def transition(state: ReplicaState, event: Event) -> ReplicaState:
    if (found := TABLE[state.role].get(type(event))) is None:
        return state
    after = found[1](state, event)
    return after if after.role is found[0] else after._replace(role=found[0])


class Replica:
    """This broker's replica of one partition. Only `take` sets its state; reading needs no lock.

    The other attributes follow from the state. They exist because each request asks for them.
    """

    __slots__ = (
        "_changes", "_name", "acknowledged", "is_leader", "leader_epoch", "may_serve", "state", "takes_writes",
    )  # fmt: skip

    def __init__(self, name: object, changes: Changes = UNWATCHED) -> None:
        """`name` stands for the partition in the broker's log."""
        self._name, self._changes = name, changes
        self.acknowledged = Acknowledged()
        self._set(interned(ReplicaState()))

    def take(self, event: Event) -> ReplicaState:
        """Apply an event to the replica's state, and return the new state."""
        with _CHANGING:
            before, took_writes = self.state, self.takes_writes
            self._set(state := interned(transition(before, event)))
            is_seen = type(event) not in _UNSEEN or self.takes_writes != took_writes
        if state != before and is_seen:
            self._changes.announce()
        kind = type(event).__name__
        if type(event) not in TABLE[before.role]:
            logger.debug("%s: dropping the event %s in the role %s", self._name, kind, before.role.name)
        if state.role is not before.role:
            # `Partition` has logged a new leader or follower already, with its offsets.
            level = logging.INFO if state.role is Role.NONE else logging.DEBUG
            logger.log(level, "%s: the role changes from %s to %s", self._name, before.role.name, state.role.name)
        if state.doubt is not before.doubt:
            # After a kill, every replica is unsure for a while, and the broker's start says so once.
            is_routine = type(event) is events.Started or (before.doubt, state.doubt) == (Doubt.UNSURE, Doubt.NONE)
            logger.log(
                logging.DEBUG if is_routine else logging.INFO,
                "%s: the doubt changes from %s to %s (%s)",
                self._name,
                before.doubt.name,
                state.doubt.name,
                kind,
            )
        return state

    def _set(self, state: ReplicaState) -> None:
        self.leader_epoch, self.is_leader = state.leader_epoch, state.role is Role.LEADER
        self.may_serve = may_serve(state)
        self.takes_writes = self.may_serve and self.is_leader and state.drain is not Drain.HANDED_OVER
        self.state = state  # last: a write that finds the drain over must find the new role too
