"""The state of one replica, and what follows from it: whether it may serve or lead, and what the controller must know.

A doubt begins at a start that cannot show the log to be that of the last clean stop, or when the replica loses records.
It ends when the replica has left the ISR and joined it again, or has been elected in spite of it.
"""

from __future__ import annotations

from enum import Enum, IntEnum, auto
from typing import NamedTuple

from odradek.controller.elections.quorum import Machines
from odradek.network.protocol.replica_tags import Doubt, Guidance, History

GUARDED = Guidance()
UNGUARDED = Guidance(is_guarded=False)
"""Under Kafka's controller or an earlier release's, beside their replicas, or as the only replica."""


class Role(Enum):
    NONE = auto()
    FOLLOWER = auto()
    CANDIDATE = auto()
    """The partition has no leader, and the log stays as it is until the controller has compared the replicas."""
    LEADER = auto()


class IsrMembership(Enum):
    """In the ISR, as the controller last told."""

    UNKNOWN = auto()
    IN = auto()
    OUT = auto()


class StoreWait(IntEnum):
    """How long a new leader of a tiered partition refuses requests while it cannot compare its log with the store."""

    NONE = 0
    """It has made that comparison, or has followed a leader that had."""
    ONE_ATTEMPT = 1
    """Its log is that of a clean stop. Only a copy of the whole cluster can be behind."""
    BRIEF = 2
    """After a crash. Uploaded records were flushed, so only files from a backup can be behind."""
    UNTIL_COMPARED = 3


class Drain(Enum):
    """The replica's part in a planned change of leader: see `leader/drains.py`."""

    NONE = auto()
    DRAINING = auto()
    """It leads, and has producers' writes wait."""
    HANDED_OVER = auto()
    """It has drained, and knows of another leader or stops. It appends nothing, however long its new role takes."""
    CHOSEN = auto()
    """It follows, and is about to lead."""


class OnlyCopy(Enum):
    """Whether a replica does without a log, because its own may be the only copy: see `health/only_copies.py`."""

    UNAFFECTED = auto()
    MISSING = auto()
    """No other replica can stand in for it."""
    UNDECIDED = auto()
    """The controller finds out whether another replica can."""
    GIVEN_UP = auto()


class Dispute(NamedTuple):
    """`leader` lacks committed records that this replica has from `offset` on."""

    leader: int
    offset: int


class ReplicaState(NamedTuple):
    # The role that the replica has taken.
    role: Role = Role.NONE
    leader_id: int | None = None
    """This is None without a role, and `NO_LEADER` for a candidate."""
    leader_epoch: int = -1

    # How far its log can be trusted.
    doubt: Doubt = Doubt.NONE
    store_wait: StoreWait = StoreWait.ONE_ATTEMPT
    dispute: Dispute | None = None
    history: History = History.OWN

    # What the controller has said.
    told_epoch: int = -1
    """The leader epoch of the last LeaderAndIsr request. It is ahead of `leader_epoch` until the role is taken."""
    membership: IsrMembership = IsrMembership.UNKNOWN
    guidance: Guidance = UNGUARDED
    has_eligible: bool = False
    """Of a leader: replicas outside the ISR count as complete, so the high watermark must not move."""
    unclean_epoch: int = -1
    """The last one that it has heard of. The controller forgets it once all replicas are in sync."""

    # Of a leader.
    led_from: int = 0
    """Its log end offset when it took over. An earlier leader may have committed all below it."""
    led_up_to: int = -1
    """As the candidate that led last: what it may have committed."""
    wanted_epoch: int = -1
    """The leader epoch that it needs, because the remote store has seen those before it."""
    fence: int = 0
    """Appends that began before this one must not be acknowledged."""
    machines: Machines | None = None
    """This is None unless two of the replicas that it leads are on one machine."""

    # Of a leader or its successor.
    drain: Drain = Drain.NONE

    # Of a replica whose log is missing.
    only_copy: OnlyCopy = OnlyCopy.UNAFFECTED
    """The worst degree of doubt. It decides whether the replica takes a role at all."""

    @property
    def is_in_isr(self) -> bool:
        return self.membership is IsrMembership.IN


def awaits_store(state: ReplicaState) -> bool:
    """Whether it is a leader that the remote store may be ahead of."""
    return state.role is Role.LEADER and state.store_wait is not StoreWait.NONE


def may_serve(state: ReplicaState) -> bool:
    return not awaits_store(state) and not state.history.stays_out


def may_lead(state: ReplicaState) -> bool:
    is_trusted = state.doubt is Doubt.NONE or state.guidance.is_chosen or not state.guidance.is_guarded
    return is_trusted or state.role is Role.LEADER


def is_outdated_leader(state: ReplicaState) -> bool:
    """Whether the replica still leads in an earlier epoch than the one that it has been told."""
    return state.role is Role.LEADER and state.leader_epoch < state.told_epoch


def resigns(state: ReplicaState) -> bool:
    """Whether the controller counts on this replica, and must not."""
    return state.doubt is not Doubt.NONE and state.is_in_isr and state.guidance.is_guarded


def needs_epoch(state: ReplicaState) -> bool:
    return state.role is Role.LEADER and state.wanted_epoch > state.told_epoch


def must_describe_log(state: ReplicaState) -> bool:
    """Whether the controller needs a report: for an election, or to know which replicas are complete."""
    is_leaderless = state.role in (Role.NONE, Role.CANDIDATE)
    is_doubted_eligible = state.doubt is not Doubt.NONE and state.guidance.has_eligible
    return is_leaderless or is_doubted_eligible or state.dispute is not None or resigns(state)


def awaits_controller(state: ReplicaState) -> bool:
    """Whether the controller has yet to act on a report. For a candidate it has: the partition has no leader."""
    is_disputing = state.dispute is not None and state.guidance.is_guarded
    return state.role is not Role.CANDIDATE and (resigns(state) or is_disputing or needs_epoch(state))


def lasting_doubt(state: ReplicaState) -> Doubt:
    """The doubt that the next start must know of. A leader that awaits the store's comparison counts as `LOST`."""
    return Doubt.LOST if state.store_wait is StoreWait.UNTIL_COMPARED else state.doubt
