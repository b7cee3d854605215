"""What Odradek's controller, brokers and commands tell each other about the completeness of replicas.

It travels in one tagged field of Kafka's messages, which Apache Kafka and earlier releases skip.
docs/development/internals.md says which message carries what.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TypeVar

from odradek.network.protocol.fields import array, boolean, int8, int16, int32, int64, string
from odradek.network.protocol.message import Message, Struct

TAG = 9_000
"""Kafka numbers its tags from 0."""
MARK = {TAG: b""}

T = TypeVar("T", bound=Message)


class Doubt(IntEnum):
    """What a replica knows about the records that it had when it was last in the ISR."""

    NONE = 0
    UNSURE = 1
    """It may have lost some: its broker crashed, or its files are not those of the last clean stop."""
    LOST = 2
    """It has lost some: its log is missing, or shorter than it was."""


class History(IntEnum):
    """Whether the leader epochs of a log are the partition's. A restore of ZooKeeper, or another topic, reuses them."""

    OWN = 0
    ADOPTED = 1
    """The log had no topic id, or was left over from another history. It has yet to be compared with a leader's."""
    NEWER = 2
    """It shows that ZooKeeper has gone back, but the partition had a leader, whose state no replica may void."""
    AHEAD = 3
    """It was `NEWER`, and the leader has gone on with other records. It stays as it is until an operator chooses."""
    FOREIGN = 4
    """It had no topic id, and later leader epochs than the partition. It stays out unless the leader has a copy."""
    MISMATCHED = 5
    """It has the id of another topic of the same name, so the replica does not use it."""

    @property
    def stays_out(self) -> bool:
        """Whether a replica with this history stays out of the ISR."""
        return self in (History.AHEAD, History.FOREIGN, History.MISMATCHED)


class Guidance(Message, flexible=0):
    """What the controller tells a replica about the completeness of one partition."""

    is_guarded: bool = boolean(default=True)
    """The controller acts on reports about this partition, so a replica in doubt must not lead."""
    is_chosen: bool = boolean()
    """The leader was elected in full knowledge of its doubt."""
    has_eligible: bool = boolean()
    """Replicas outside the ISR count as complete, so the leader must not commit without them."""
    unclean_epoch: int = int32(default=-1)
    """The leader epoch of an election that gave up committed records of earlier epochs."""
    forked_epoch: int = int32(default=-1, tag=0)
    """The leader epoch of an election among logs that may have used the same earlier epochs for other records."""
    deleted_below: int = int64(tag=1)
    """A log start offset that an earlier leader has set, and that the new one has missed."""
    deleted_epoch: int = int32(tag=2)
    """No deleted record has a later leader epoch than this."""
    machines: list[int] = array(int32, tag=3)
    """This has the machine of each replica, in the order of the assignment. It is empty unless two share one."""
    settled_machines: int = int32(tag=4)
    """With `odradek.replicas.share.machines`, in place of `machines`: their number, without replicas being added."""

    def __hash__(self) -> int:  # type: ignore[override]
        """Hash the fields. A guidance is part of a replica's state, and is not changed there."""
        return hash((self.is_guarded, self.is_chosen, self.has_eligible, self.unclean_epoch))


class EpochStart(Struct):
    epoch: int = int32()
    start_offset: int = int64()


class Report(Struct):
    """A replica's report on its log in the partition's `leader_epoch`."""

    topic: str = string()
    partition: int = int32()
    leader_epoch: int = int32()
    doubt: int = int8()
    last_epoch: int = int32(default=-1)
    """The leader epoch of its last record; -1 if it has none."""
    end_offset: int = int64()
    high_watermark: int = int64()
    recorded_start: int = int64()
    """Retention or DeleteRecords has deleted the records below this offset."""
    missing_front: int = int64()
    """The number of offsets between `recorded_start` and its log start offset."""
    missing_inside: int = int64()
    """The number of offsets inside its log that it has no intact records for."""
    resigns: bool = boolean()
    """It is in doubt, and must leave the ISR."""
    dispute_offset: int = int64(default=-1)
    """`disputed_leader` lacks the committed records that this replica has from this offset on."""
    disputed_leader: int = int32(default=-1)
    led_up_to: int = int64(default=-1)
    """Of the partition's last leader: no record of its log from this offset on has been committed."""
    epochs: list[EpochStart] = array(EpochStart, tag=0)
    """The last few of its log."""
    history: int = int8(tag=1)
    lacks_only_copy: bool = boolean(tag=2)
    """No other replica has the partition's records, and its own log is missing. Only an unclean election ends that."""
    lacks_log: bool = boolean(tag=3)
    """Its log is missing, and it creates none until it follows a leader, is elected, or an operator gives it up."""


class TopicMinIsr(Struct):
    topic: str = string()
    min_isr: int = int32()
    is_default: bool = boolean(tag=0)
    """Each partition has the default for its machines. `min_isr` is then 1, for a controller that does not know it."""

    @classmethod
    def of(cls, topic: str, configured: int) -> TopicMinIsr:
        """The entry for a topic's `min.insync.replicas`. `configured` is 0 for the default."""
        return cls(topic=topic, min_isr=configured or 1, is_default=not configured)


class StalledReplica(Struct):
    topic: str = string()
    partition: int = int32()


class EpochWish(Struct):
    """A request for the leader epoch `wanted`, from the leader in `leader_epoch`.

    Its remote store has seen the epochs before that.
    """

    topic: str = string()
    partition: int = int32()
    leader_epoch: int = int32()
    wanted: int = int32()


class Handover(Struct):
    """A request to hand over a partition, from the leader in `leader_epoch`, whose disk is full or slow.

    The `successors` have room, and quick disks.
    """

    topic: str = string()
    partition: int = int32()
    leader_epoch: int = int32()
    successors: list[int] = array(int32)
    must_drain: bool = boolean(tag=0)
    """It still takes writes, so the successors may lack some of its records."""


class DrainOutcome(IntEnum):
    UNKNOWN = 0
    """The leader has not taken the order, or has told an outcome that this release does not know."""
    DRAINED = 1
    BEHIND = 2
    """The successor has not caught up."""
    UNREPLICATED = 3
    """The successor has everything, but writes with acks=all still wait for another follower."""
    OUTDATED = 4
    """The broker does not lead in that epoch, or its disk is stalled."""
    EXPIRED = 5
    """Writes have resumed, or would do so before the election."""
    UNANSWERED = 6
    """Only the controller finds this: the leader or the successor has not responded in time."""


class PlannedChange(Struct):
    """The leader in `leader_epoch` is to be replaced by `successor`."""

    topic: str = string()
    partition: int = int32()
    leader_epoch: int = int32()
    successor: int = int32()
    outcome: int = int8(tag=0)
    pause_ms: int = int32(tag=1)
    """In a report: its `DrainOutcome`, and for how long after the order's arrival the leader's writes wait."""


class PlannedChanges(Message, flexible=0):
    """The controller's notice of planned leader changes, sent first to their successor and then to their leader."""

    number: int = int64()
    changes: list[PlannedChange] = array(PlannedChange)
    can_wait: bool = boolean(tag=0)
    """Whether a partition that does not drain keeps its leader."""


class Drained(Struct):
    """A leader's report of those `PlannedChanges` that a longer wait would not help."""

    controller_epoch: int = int32()
    number: int = int64()
    changes: list[PlannedChange] = array(PlannedChange)


class Reports(Message, flexible=0):
    broker_epoch: int = int64()
    replicas: list[Report] = array(Report)
    topics: list[TopicMinIsr] = array(TopicMinIsr)
    """`min.insync.replicas` as this broker applies it."""
    stalled: list[StalledReplica] = array(StalledReplica, tag=0)
    """Their disk does not respond. Each leaves its ISR if another member is online, which then leads."""
    epochs: list[EpochWish] = array(EpochWish, tag=1)
    handovers: list[Handover] = array(Handover, tag=2)
    is_draining: bool = boolean(tag=3)
    """It has taken the request's `PlannedChanges`."""
    drained: list[Drained] = array(Drained, tag=4)


class WrittenTopic(Struct):
    topic: str = string()
    partitions: list[int] = array(int32)
    ages_ms: list[int] = array(int64)
    """The time since each one's last append. A follower counts it only up to its leader's last response."""


class LogsWanted(Message, flexible=0):
    """The controller's request for a list of a broker's logs of these topics, before it widens them."""

    topics: list[str] = array(string)


class LogSize(Struct):
    topic: str = string()
    partition: int = int32()
    size: int = int64()


class Activity(Message, flexible=0):
    """A broker's report of the replicas that were written last, or of its logs in response to `LogsWanted`.

    The first gives the order in which the controller handles many partitions.
    """

    roles_epoch: int = int64(default=-1)
    """The broker epoch of the last LeaderAndIsr request that it has applied."""
    topics: list[WrittenTopic] = array(WrittenTopic)
    """Its replicas that were written last, as a leader or as a follower."""
    lists_logs: bool = boolean(tag=0)
    """Whether `logs` has all its logs of the wanted topics, assigned or not. A failed log directory may hide some."""
    logs: list[LogSize] = array(LogSize, tag=1)


class FullReplica(Struct):
    topic: str = string()
    partition: int = int32()
    leader_epoch: int = int32()
    directory: str = string()
    can_copy: bool = boolean(default=True)
    """False if its next records do not fit even for `Duty.COPY`."""
    can_catch_up: bool = boolean(default=True)


class DiskNotice(Message, flexible=0):
    """A follower's notice to its leader, sent at least every second while one of its disks is nearly full.

    A notice with `sync_ms` is about the speed of its disks instead, and has none of the fields about space.
    """

    replicas: list[FullReplica] = array(FullReplica)
    tightest_directory: str = string()
    """Of those that are nearly full but not full; empty if there is none."""
    spare_bytes: int = int64()
    """How much that directory can still copy."""
    file_system: str = string()
    sync_ms: int = int32(default=-1, tag=0)
    is_slow: bool = boolean(tag=1)
    """Whether its syncs have stayed slow."""


class Duty(IntEnum):
    """What a leader needs of a follower whose disk is full."""

    ASK_AGAIN = 0
    """The broker does not lead the partition in that epoch, or it lets more urgent partitions go first."""
    PAUSE = 1
    CATCH_UP = 2
    """Producers are refused, so the follower may be able to join the ISR again."""
    COPY = 3
    """The high watermark waits for the follower."""


class Duties(Message, flexible=0):
    duties: list[int] = array(int8)
    """In the order of the replicas."""


class Standing(Message, flexible=0):
    """The replicas that could lead a partition apart from its ISR (KIP-966), and what an election waits for."""

    eligible: list[int] = array(int32)
    last_known: list[int] = array(int32)
    """They were in the ISR or eligible, and have since reported that they may have lost records."""
    awaited: list[int] = array(int32)
    fallback: int = int32(default=-1)
    """The replica that an unclean election would choose."""
    fallback_end_offset: int = int64(default=-1)
    fallback_missing: int = int64()
    """The number of offsets before that end which its log lacks for no recorded reason."""
    ahead: list[int] = array(int32, tag=0)
    """The awaited replicas that stopped with acknowledged records which were not committed."""
    is_restored: bool = boolean(tag=1)
    """ZooKeeper has gone back to a backup, so any replica may have the latest records."""
    until_ms: int = int64(default=-1, tag=2)
    """When the wait ends by itself, by the controller's clock."""
    is_lost: bool = boolean(tag=3)
    """All replicas have reported, and none is known to have the partition's whole log."""


class Isolated(Message, flexible=0):
    """A broker's notice that it hears neither from its followers nor from ZooKeeper, so its metadata may be old."""

    broker: int = int32()


class Offsets(Struct):
    start: int = int64()
    end: int = int64()
    """The offset after the last."""


class LogSummary(Message, flexible=0):
    """What one replica tells another about the compaction and damage of its log."""

    clean_offset: int = int64()
    """Compaction has removed what the records below this offset supersede or abort; -1 without a cleaner."""
    damage: list[Offsets] = array(Offsets)
    is_readable: bool = boolean(default=True)
    """False if it has no log, or its disk hangs."""
    removed_below: int = int64(tag=0)
    """The offset after the last tombstone or transaction marker that compaction has removed."""
    unknown_below: int = int64(default=-1, tag=1)
    """Another release may have removed some below this offset; -1 from one that keeps no record."""
    settled_below: int = int64(tag=2)
    """No record is left that a tombstone or marker below this offset deletes."""
    stored_from: int = int64(default=-1, tag=3)
    """Its segment files begin here; -1 from a release that does not tell."""
    size: int = int64(tag=4)
    passed: list[Offsets] = array(Offsets, tag=5)
    """The offsets, if any, that its start has passed only because their files were missing. Fetches do not tell."""


class HeldPartition(Struct):
    topic: str = string()
    partition: int = int32()
    absent: list[int] = array(int32)


class Lack(IntEnum):
    """What is missing of a partition's only copy."""

    LOG = 0
    END = 1
    """Its log ends below an offset that it had synced."""
    JOURNAL = 2

    def describe(self, partitions: str) -> str:
        """Say what a broker lacks of the `partitions`, which are counted and named, and how to cure that."""
        what, cure = _LACKS[self]
        return (
            f"lacks {what} {partitions}. They stay offline. {cure}. If the records are lost for good, "
            "`odradek log give-up --missing` starts all such partitions with the records that are left"
        )


_LACKS = {
    Lack.LOG: ("the only copy of", "Mount its disk or correct log.dirs, and restart it"),
    Lack.END: ("the only copy of the last records of", "Stop it, put the whole segment files back, and start it"),
    Lack.JOURNAL: (
        "the journal, which may have the only copy of the last records of",
        "Stop it, put .odradek_journal back into their log directory, and start it",
    ),
}


class MissingCopy(Struct):
    topic: str = string()
    partition: int = int32()
    lack: int = int8(tag=0)
    knows_end: bool = boolean(tag=1)
    """Whether giving it up reuses no offset."""


class OutsideReplica(Struct):
    topic: str = string()
    partition: int = int32()
    directory: str = string()
    history: int = int8()


class UndecidedTransaction(Struct):
    """A transaction whose marker may have been given up, and whose outcome the broker does not know."""

    topic: str = string()
    partition: int = int32()
    producer_id: int = int64()
    first_offset: int = int64()
    is_aborted: bool = boolean()
    """Otherwise, its producer's next marker decides it."""


class HeldBack(Message, flexible=0):
    """What a broker knows about replicas outside the ISR."""

    partitions: list[HeldPartition] = array(HeldPartition)
    """Its logs that keep tombstones or transaction markers for such replicas."""
    outside: list[OutsideReplica] = array(OutsideReplica, tag=0)
    """Its replicas whose `History` keeps them outside."""
    missing: list[MissingCopy] = array(MissingCopy, tag=1)
    """The partitions whose only copy it should have, and lacks."""
    undecided: list[UndecidedTransaction] = array(UndecidedTransaction, tag=2)
    """Those of the only copies that it has given up since its start."""


class GiveUp(Message, flexible=0):
    """From an operator to a leader: repair the partition now, and drop the damaged offsets that no copy has.

    A broker that has the partition in `HeldBack.missing` starts it with what is left instead.
    """

    topic: str = string()
    partition: int = int32()
    is_forced: bool = boolean()
    """Also while a copy cannot be reached."""
    is_for_missing: bool = boolean(tag=0)
    """To any broker, in place of the above: start all partitions in `HeldBack.missing` with what is left."""


class GivenUp(Message, flexible=0):
    """`offsets` are given up, even if an error followed."""

    error_code: int = int16()
    error_message: str = string()
    offsets: list[Offsets] = array(Offsets)
    undecided: list[UndecidedTransaction] = array(UndecidedTransaction, tag=0)


class Identity(Message, flexible=0):
    """Who serves a connection."""

    cluster_id: str = string()
    broker_id: int = int32()


def tags_of(message: Message, tag: int = TAG) -> dict[int, bytes]:
    """The `unknown_tags` of a struct that carries `message`."""
    return {tag: message.encode(0)}


def is_tagged(carrier: Struct) -> bool:
    return carrier.unknown_tags is not None and TAG in carrier.unknown_tags


def carried(carrier: Struct, kind: type[T], tag: int = TAG) -> T | None:
    """Decode the message of type `kind` from a struct's tagged field; None if it has none. Raises `ProtocolError`."""
    data = None if carrier.unknown_tags is None else carrier.unknown_tags.get(tag)
    return kind.decode(data, 0) if data else None
