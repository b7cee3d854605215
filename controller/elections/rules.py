"""The leader election rules, as pure functions over one partition.

Each returns the new leadership (leader epoch raised by one, partition epoch still the expected znode version) or None
if no replica may lead, and the brokers that have to hear of it.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from odradek.controller.elections.eligibility import Ballot
from odradek.controller.zk.znodes.payloads import NO_LEADER, RECOVERING, PartitionState, ReplicaAssignment


@dataclass(frozen=True, slots=True)
class Election:
    """The outcome for one partition. `unclean`: the leader was not in the ISR, records may be lost."""

    state: PartitionState | None
    recipients: tuple[int, ...] = ()
    unclean: bool = False
    is_by_reports: bool = False


def elect_offline(
    assignment: ReplicaAssignment,
    state: PartitionState,
    online: Collection[int],
    *,
    unclean_allowed: bool,
) -> Election:
    """Elect the first assigned replica that is online and in the ISR, for a partition without a live leader.

    If there is none and `unclean_allowed`, the first online replica; the ISR is then that one alone, and the leader
    is marked as recovering.
    """
    live = tuple(item for item in assignment.replicas if item in online)
    for leader in live:
        if leader in state.isr:
            isr = tuple(item for item in state.isr if item in online)
            return Election(_elected(state, leader, isr), live)
    if not unclean_allowed or not live:
        return Election(None)
    return Election(_elected_uncleanly(state, live[0]), live, unclean=True)


def elect_by_reports(ballot: Ballot, *, unclean_allowed: bool, is_forced: bool) -> Election:
    """Elect a leader for a partition that has none, by its replicas' reports on their logs (see `eligibility.py`).

    An unclean election takes the best of the online replicas. Only a forced one does not wait for their reports.
    """
    state, verdict = replace(ballot.state, leader_epoch=ballot.used_epoch), ballot.verdict()
    if ballot.is_forked:
        state = replace(state, eligibility=replace(state.eligibility, forked_epoch=state.leader_epoch + 1))
    live = tuple(item for item in ballot.replicas if item in ballot.online)
    if verdict.leader == NO_LEADER and not (unclean_allowed and (is_forced or ballot.unclean_wait() is None)):
        return Election(None)
    if (choice := ballot.choice).leader != NO_LEADER:
        elected = _elected(state, choice.leader, choice.isr)
        return Election(_with_new_history(elected) if choice.ends_dispute else elected, live, is_by_reports=True)
    leader = ballot.fallback(is_forced=is_forced)
    if leader == NO_LEADER:
        return Election(None)
    elected = _with_new_history(_elected_uncleanly(state, leader))
    return Election(elected, live, unclean=True, is_by_reports=True)


def elect_empty(assignment: ReplicaAssignment, state: PartitionState, online: Collection[int]) -> Election:
    """The unclean election for a partition whose only ISR member lacks its log. Any other replica is preferred."""
    others = (each for each in assignment.origin if each in online and each not in state.isr)
    if (leader := next(others, state.isr[0])) not in online:
        return Election(None)
    elected = _with_new_history(_elected_uncleanly(state, leader))
    return Election(elected, tuple(sorted(online)), unclean=True, is_by_reports=True)


def elect_for_reassignment(assignment: ReplicaAssignment, state: PartitionState, online: Collection[int]) -> Election:
    """Elect the first replica of the target that is online and in the ISR."""
    target = assignment.target
    for leader in target:
        if leader in online and leader in state.isr:
            return Election(_elected(state, leader, state.isr), target)
    return Election(None)


def elect_preferred(assignment: ReplicaAssignment, state: PartitionState, online: Collection[int]) -> Election:
    """Elect the first assigned replica, but only if it is online and in the ISR."""
    preferred = assignment.replicas[0] if assignment.replicas else None
    if preferred is not None and preferred in online and preferred in state.isr:
        return Election(_elected(state, preferred, state.isr), assignment.replicas)
    return Election(None)


def elect_for_controlled_shutdown(
    assignment: ReplicaAssignment,
    state: PartitionState,
    online_or_shutting_down: Collection[int],
    shutting_down: Collection[int],
) -> Election:
    """The first assigned replica in the ISR that stays; all that are shutting down leave the ISR in the same write."""
    recipients = tuple(item for item in assignment.replicas if item in online_or_shutting_down)
    for leader in recipients:
        if leader in state.isr and leader not in shutting_down:
            isr = tuple(item for item in state.isr if item not in shutting_down)
            return Election(_elected(state, leader, isr), recipients)
    return Election(None)


def _elected(state: PartitionState, leader: int, isr: tuple[int, ...]) -> PartitionState:
    return replace(state, leader=leader, isr=isr, leader_epoch=state.leader_epoch + 1)


def _elected_uncleanly(state: PartitionState, leader: int) -> PartitionState:
    return replace(_elected(state, leader, (leader,)), recovery_state=RECOVERING)


def _with_new_history(state: PartitionState) -> PartitionState:
    """Mark the state's leader epoch as unclean.

    Followers then give up the committed records of earlier epochs that this leader lacks.
    """
    return replace(state, eligibility=replace(state.eligibility, unclean_epoch=state.leader_epoch))
