"""What the coordinator asks of a group, whichever protocol it speaks."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from enum import Enum
from typing import ClassVar, NamedTuple, Protocol, Self, TypeVar

from odradek.broker.coordinators.groups.group_offsets import Committer, GroupOffsets
from odradek.broker.coordinators.groups.presence import Presence
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.platform.traced_lock import TracedLock
from odradek.timer.clock import Clock


class GroupType(Enum):
    """The protocols, by their names on the wire."""

    CLASSIC = "classic"
    CONSUMER = "consumer"
    SHARE = "share"


class GroupOverview(NamedTuple):
    """A group as ListGroups shows it."""

    group_id: str
    protocol_type: str
    state: str
    group_type: str


class Group(ABC):
    """A group of any type. All access is under `lock`.

    A group that became one of another type hands its lock on: `is_replaced`, and dead as itself.
    """

    type: ClassVar[GroupType]
    successor_types: ClassVar[frozenset[GroupType]] = frozenset()
    """The types that the group may change to while it is empty."""

    group_id: str
    lock: TracedLock
    is_replaced: bool

    def __init__(self, group_id: str, successor_of: Group | None = None) -> None:
        self.group_id = group_id
        self.is_replaced = False
        self.is_unsettled = False
        """Whether the next coordinator may be without its last records: members hear of their partitions only when a
        later write is acknowledged, and with it those."""
        self.lock = TracedLock() if successor_of is None else successor_of.lock

    @classmethod
    @abstractmethod
    def make(cls, group_id: str, clock: Clock, successor_of: Group | None = None) -> Self:
        """An empty group; `successor_of` is one of another type, in whose place it comes."""

    # --- life ---

    @property
    @abstractmethod
    def is_dead(self) -> bool:
        """Unloaded, deleted or replaced."""

    @property
    @abstractmethod
    def is_empty(self) -> bool:
        """No members, and not dead."""

    @property
    @abstractmethod
    def state_name(self) -> str:
        """The state's name on the wire."""

    @abstractmethod
    def die(self) -> None:
        """Mark the group dead. No request may be waiting for it."""

    @abstractmethod
    def record_keys(self) -> list[bytes]:
        """Keys of the group's own records in the log, which tombstones must name to delete it."""

    @property
    def is_deleted_when_replaced(self) -> bool:
        """Whether its records go at once when a group of another type takes its place.

        If not, they go with the first records of the successor.
        """
        return True

    def supersede(self, older: Group) -> None:  # noqa: B027
        """Note an older group of another type with this id, which the log holds because it has no tombstones."""

    @abstractmethod
    def overview(self) -> GroupOverview:
        """What ListGroups shows."""


class GroupBase(Group):
    """A group with committed offsets, which it hands on to a successor. It decides who may commit and fetch them, and
    how long they are kept."""

    successor_types = frozenset({GroupType.CLASSIC, GroupType.CONSUMER})

    offsets: GroupOffsets
    presences: dict[str, Presence]
    """By member id. It is not stored, and stays empty without `odradek.group.disconnect.grace.ms`."""

    def __init__(self, group_id: str, successor_of: Group | None = None) -> None:
        super().__init__(group_id, successor_of)
        self.offsets = successor_of.offsets if isinstance(successor_of, GroupBase) else GroupOffsets(group_id)
        self.presences = successor_of.presences if isinstance(successor_of, GroupBase) else {}

    def forget_presence(self, member_id: str) -> None:
        """Stop watching the connections of a member that has gone."""
        if (presence := self.presences.pop(member_id, None)) is not None:
            presence.end()

    @abstractmethod
    def commit_error(self, committer: Committer) -> ErrorCode:
        """What OffsetCommit is refused with, or NONE."""

    @abstractmethod
    def transactional_commit_error(self, committer: Committer) -> ErrorCode:
        """What TxnOffsetCommit is refused with, or NONE."""

    def allows_late_commit(self, committer: Committer, partitions: Iterable[TopicPartition]) -> bool:
        """Whether a commit that was refused for its epoch is safe all the same."""
        return False

    @abstractmethod
    def fetch_error(self, member_id: str | None, member_epoch: int) -> ErrorCode:
        """What OffsetFetch is refused with, or NONE."""

    @property
    @abstractmethod
    def has_subscriptions(self) -> bool:
        """Whether the members' subscriptions are topics, so that `is_subscribed_to` can be asked."""

    @abstractmethod
    def is_subscribed_to(self, topic: str) -> bool:
        """Whether a member reads the topic."""

    @abstractmethod
    def expired_offsets(self, now_ms: int, retention_ms: int) -> list[TopicPartition]:
        """Partitions whose offsets the retention ends (KIP-211)."""


G = TypeVar("G", bound=Group)
G_contra = TypeVar("G_contra", bound=Group, contravariant=True)


class GroupKeeper(Protocol[G_contra]):
    """What the coordinator of one protocol does with its groups when the partition moves."""

    def on_loaded(self, group: G_contra) -> None:
        """Start the sessions of the members of a group that was read from the log."""

    def on_unloaded(self, group: G_contra) -> None:
        """End a group that has moved to another coordinator or is gone, and leave no request waiting."""


class OffsetsGroupKeeper(GroupKeeper[G_contra], Protocol[G_contra]):
    """The coordinator of a protocol whose members commit offsets."""

    def on_commit(self, group: G_contra, member_id: str) -> None:
        """Note that a member has committed offsets. Called under the group's lock."""
