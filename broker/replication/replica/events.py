"""What happens to a replica. `machine.py` says what each event changes."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from odradek.broker.replication.replica.state import OnlyCopy, StoreWait
from odradek.controller.elections.quorum import Machines
from odradek.network.protocol.replica_tags import Doubt, Guidance, History


class Finding(Enum):
    """What a LeaderAndIsr request shows about the log."""

    NOTHING = auto()
    CREATED = auto()
    """The partition is new, so an empty log is complete."""
    MISSING = auto()
    """There is none, and the replica is not in the ISR, or the partition is from a backup of ZooKeeper."""
    REASSIGNED = auto()
    """It is compacted and of an earlier assignment, for which no cleaner has waited."""


class Started(NamedTuple):
    """The replica is set up, with the doubt and the history that the broker's start has found."""

    doubt: Doubt
    history: History = History.OWN


class Told(NamedTuple):
    """A LeaderAndIsr request has arrived, and the replica has not changed its role for it yet.

    The leader epoch may be a known one, since another controller can repeat it.
    """

    leader_epoch: int
    guidance: Guidance
    is_in_isr: bool
    is_leader: bool = False
    finding: Finding = Finding.NOTHING


class Leads(NamedTuple):
    """This broker, whose id is `leader_id`, takes the role of the leader."""

    leader_id: int
    leader_epoch: int
    end_offset: int
    is_recovering: bool = False
    """Kafka's sign of an unclean election."""
    has_records: bool = False
    is_tiered: bool = False
    may_be_stored: bool = False
    """Also a topic that is not tiered may have records in the store, if ZooKeeper has gone back."""
    machines: Machines | None = None


class Follows(NamedTuple):
    """The replica follows a broker that is known to be alive."""

    leader_id: int
    leader_epoch: int


class LeaderGone(NamedTuple):
    leader_epoch: int
    high_watermark: int


class Cleared(NamedTuple):
    """The partition is deleted here, or could not take its role."""


class IsrChanged(NamedTuple):
    """UpdateMetadata has described the ISR. Only that tells a follower that it has joined."""

    leader_epoch: int
    is_in_isr: bool
    is_assigned: bool = True


class IsrCommitted(NamedTuple):
    """The controller has accepted the leader's proposal."""

    has_eligible: bool


class LostRecords(NamedTuple):
    """It lacks records that another replica has, or is about to give some up."""


class DamageFound(NamedTuple):
    """The leader's log is damaged, and a member of the ISR has less damage."""


class Disputes(NamedTuple):
    leader: int
    offset: int


class HistoryFound(NamedTuple):
    """The log has another topic id, has adopted one, or has been compared with the leader's."""

    history: History


class Fetched(NamedTuple):
    """It has appended records of a leader."""


class OnlyCopyJudged(NamedTuple):
    """The broker or its operator has decided whether a replica without a log may create an empty one."""

    verdict: OnlyCopy


class StoreCompared(NamedTuple):
    """The leader has compared its log with the remote store. `wait` says how long it still waits."""

    wait: StoreWait


class StoreAdopted(NamedTuple):
    """The leader's log now continues at the end of the remote store."""

    end_offset: int


class EpochNeeded(NamedTuple):
    epoch: int


class AppendsFenced(NamedTuple):
    """Its leadership may move while a disk is stuck. `fence` rises with each such event of the broker."""

    fence: int


class DrainBegun(NamedTuple):
    """The controller plans to replace the leader of this epoch."""

    leader_epoch: int


class Chosen(NamedTuple):
    """The controller plans to make it the successor of the leader of this epoch."""

    leader_epoch: int


class DrainEnded(NamedTuple):
    """The time for a planned change is up, or another controller has taken over."""

    is_final: bool = False
    """The broker stops instead, so it may never hear of its successor."""


Event = (
    Started | Told | Leads | Follows | LeaderGone | Cleared | IsrChanged | IsrCommitted | LostRecords | DamageFound
    | Disputes | HistoryFound | Fetched | StoreCompared | StoreAdopted | EpochNeeded | AppendsFenced
    | OnlyCopyJudged | DrainBegun | Chosen | DrainEnded
)  # fmt: skip
