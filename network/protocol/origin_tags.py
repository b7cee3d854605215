"""What commands and brokers tell each other about topics that are filled with a copy of another topic.

The messages travel in the tagged field of `replica_tags.py`. A broker that answers without one cannot take a copy.
docs/development/internals.md says which message carries what.

The batches travel in a Produce request with `FILL_ACKS`. A partition's records are then the log end offset that they
continue, as `FILL_PREFIX`, and any number of batches with their own offsets.
"""

from __future__ import annotations

import struct
from dataclasses import KW_ONLY, dataclass, field
from enum import Enum, auto
from typing import ClassVar, Final, NamedTuple, TypeAlias

from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.fields import array, boolean, int16, int64, string, uuid
from odradek.network.protocol.message import Message, Struct
from odradek.network.protocol.uuids import ZERO_UUID

FILL_ACKS: Final = -9_000
"""It means `acks=all`. Other brokers refuse such a request, for these acks or for its records."""
FILL_PREFIX: Final = struct.Struct(">q")


class Ancestor(NamedTuple):
    """A topic that has the same records as a copy, below these offsets of its partitions."""

    topic_id: bytes
    ends: tuple[int, ...]


class Fate(Enum):
    """What a migration has last seen of a copy's origin."""

    EXISTS = auto()
    DELETED = auto()
    RECREATED = auto()
    """Another topic has its name, so the copy is stale."""


class _State:
    """What can be asked of a topic in any state. `broker/admin/origins.py` has the changes between the states."""

    @property
    def is_filling(self) -> bool:
        return isinstance(self, Filling | Gapped)

    @property
    def is_closed(self) -> bool:
        return isinstance(self, Closed)

    @property
    def is_open(self) -> bool:
        """Whether it takes the records of producers."""
        return isinstance(self, Original | Opened)

    @property
    def known_fate(self) -> Fate:
        """What has become of the origin. That is stored only while a copy is being filled."""
        return self.fate if isinstance(self, Filling) else Fate.EXISTS

    @property
    def opened(self) -> Opened | None:
        """How a copy was opened, even if it has been closed since."""
        state = self.before if isinstance(self, Closed) else self
        return state if isinstance(state, Opened) else None


@dataclass(frozen=True)
class Original(_State):
    """A topic that is no copy. No origin is stored for it."""

    history: tuple[Ancestor, ...] = ()
    """Only in a run of a backup: what the saved topic had in common with other topics."""
    topic_id: ClassVar[bytes] = ZERO_UUID
    peer: ClassVar[str] = ""


@dataclass(frozen=True)
class Filling(_State):
    """A copy of the topic with `topic_id`, at the same offsets. It takes only the batches of a copier."""

    topic_id: bytes
    _: KW_ONLY
    complete_ms: int = 0
    """A time at which the copy lacked nothing of its origin, or had not begun."""
    checked_ends: tuple[int, ...] = ()
    """For each partition: 0, or an offset below which only markers and aborted records follow the copy's end. It is
    empty if all would be 0."""
    history: tuple[Ancestor, ...] = ()
    """What the topic has in common with other topics than its origin, the latest first."""
    has_caught_up: bool = False
    """Whether the copy is known to have begun before `complete_ms`. Brokers of 0.14.0 forget this and `fate`."""
    fate: Fate = Fate.EXISTS
    peer: str = ""
    """The id of the origin's cluster. It is empty in a restore, and from a command or a broker up to 0.14.0."""
    may_lack: bool = False
    """Whether it may lack tombstones that compaction has removed from the origin, and so have deleted values."""


@dataclass(frozen=True)
class Opened(_State):
    """A copy of the topic with `topic_id` that has been opened to producers."""

    topic_id: bytes
    ends: tuple[int, ...]
    """The offsets below which its partitions have the origin's records."""
    _: KW_ONLY
    complete_ms: int = 0
    """A time at which the copy lacked nothing of its origin."""
    may_lack: bool = False
    """Whether the origin may have had records beyond `ends`, as after a restore or the loss of the source."""
    new_starts: tuple[int, ...] = ()
    """The offsets at which new records begin, if a gap lies between `ends` and those."""
    earlier: tuple[Ancestor, ...] = ()
    """What the topic had in common with other topics before this copy, the latest first."""
    is_early: bool = False
    """Whether it was opened before the end of a whole cluster's move. Brokers of 0.13.0 forget this."""
    peer: ClassVar[str] = ""

    @property
    def history(self) -> tuple[Ancestor, ...]:
        """All that the topic is known to have in common with others, the latest first. An id occurs only once."""
        return Ancestor(self.topic_id, self.ends), *(each for each in self.earlier if each.topic_id != self.topic_id)

    @property
    def first_new(self) -> tuple[int, ...]:
        """The offsets of the first records that producers write."""
        return self.new_starts or self.ends


@dataclass(frozen=True)
class Gapped(_State):
    """A complete copy whose gap is being written. It still refuses producers, and can only be opened as `planned`."""

    planned: Opened
    peer: ClassVar[str] = ""

    @property
    def topic_id(self) -> bytes:
        return self.planned.topic_id

    @property
    def history(self) -> tuple[Ancestor, ...]:
        return self.planned.earlier


@dataclass(frozen=True)
class Closed(_State):
    """A topic that refuses records, because the topic with the id `successor` takes them instead."""

    before: Original | Opened
    successor: bytes
    since_ms: int = field(default=0, compare=False)
    """When it was closed, by ZooKeeper's clock. It is 0 in a request, and from a broker of 0.14.0."""
    peer: str = field(default="", compare=False)
    """The id of the successor's cluster. It is empty from a command or a broker of 0.14.0."""

    @property
    def topic_id(self) -> bytes:
        return self.before.topic_id

    @property
    def history(self) -> tuple[Ancestor, ...]:
        return self.before.history


Origin: TypeAlias = Original | Filling | Gapped | Opened | Closed
"""A topic's state. Each has the `topic_id` of which it is a copy, or `ZERO_UUID`, a `history` and a `peer`."""
ORIGINAL: Final = Original()


class TopicAncestor(Struct):
    topic_id: bytes = uuid()
    ends: list[int] = array(int64)


class TopicOrigin(Struct):
    """An `Origin` as messages and znodes have it. `ends` is null while it is being filled, and empty for no copy."""

    topic: str = string()
    error_code: int = int16()
    error_message: str | None = string(nullable="0+", default=None)
    is_copy: bool = boolean()
    origin_id: bytes = uuid()
    ends: list[int] = array(int64, nullable="0+", default=None)
    complete_ms: int = int64()
    checked_ends: list[int] = array(int64)
    may_lack: bool = boolean(tag=0)
    new_starts: list[int] = array(int64, tag=1)
    earlier: list[TopicAncestor] = array(TopicAncestor, tag=2)
    successor: bytes = uuid(tag=3)
    is_early: bool = boolean(tag=4)
    has_caught_up: bool = boolean(tag=5)
    is_deleted: bool = boolean(tag=6)
    is_stale: bool = boolean(tag=7)
    closed_ms: int = int64(tag=8)
    peer: str = string(tag=9)

    @classmethod
    def of(cls, topic: str, origin: Origin | None) -> TopicOrigin:
        """Return the fields that stand for a state."""
        match origin:
            case None:
                return cls(topic=topic)
            case Closed(before, successor, since_ms, peer):
                found = cls.of(topic, before)
                found.successor, found.closed_ms, found.peer = successor, since_ms, peer
            case Gapped(planned):
                found = cls.of(topic, planned)
                found.ends, found.checked_ends = cls().ends, list(planned.ends)
            case Original():
                found = cls(topic=topic, is_copy=True, ends=[])
            case Filling():
                found = cls._of_copy(topic, origin, origin.history)
                found.checked_ends, found.has_caught_up = list(origin.checked_ends), origin.has_caught_up
                found.is_deleted, found.is_stale = origin.fate is Fate.DELETED, origin.fate is Fate.RECREATED
                found.peer, found.may_lack = origin.peer, origin.may_lack
            case Opened():
                found = cls._of_copy(topic, origin, origin.earlier)
                found.ends, found.new_starts = list(origin.ends), list(origin.new_starts)
                found.may_lack, found.is_early = origin.may_lack, origin.is_early
        return found

    @classmethod
    def _of_copy(cls, topic: str, origin: Filling | Opened, earlier: tuple[Ancestor, ...]) -> TopicOrigin:
        listed = [TopicAncestor(topic_id=each.topic_id, ends=list(each.ends)) for each in earlier]
        return cls(topic=topic, is_copy=True, origin_id=origin.topic_id, complete_ms=origin.complete_ms, earlier=listed)

    def to_origin(self) -> Origin:
        """Return the state that the fields stand for. Raises ApiError if there is none."""
        if not self.is_copy:
            return ORIGINAL
        earlier = tuple(Ancestor(each.topic_id, tuple(each.ends)) for each in self.earlier)
        opened = Opened(
            self.origin_id,
            tuple(self.checked_ends if self.ends is None else self.ends),
            complete_ms=self.complete_ms,
            may_lack=self.may_lack,
            new_starts=tuple(self.new_starts),
            earlier=earlier,
            is_early=self.is_early,
        )
        if self.ends is not None:
            state = opened if opened.ends else ORIGINAL
            return state if self.successor == ZERO_UUID else Closed(state, self.successor, self.closed_ms, self.peer)
        if self.successor != ZERO_UUID:
            message = f"The topic '{self.topic}' cannot be closed while it is being filled"
            raise ApiError(ErrorCode.INVALID_REQUEST, message)
        if self.new_starts:
            return Gapped(opened)
        return Filling(
            self.origin_id,
            complete_ms=self.complete_ms,
            checked_ends=opened.ends,
            history=earlier,
            has_caught_up=self.has_caught_up,
            fate=Fate.RECREATED if self.is_stale else Fate.DELETED if self.is_deleted else Fate.EXISTS,
            peer=self.peer,
            may_lack=self.may_lack,
        )


class TopicOrigins(Message, flexible=0):
    topics: list[TopicOrigin] = array(TopicOrigin)
    awaits_appends: bool = boolean(tag=0)
    """In a question: answer only once no append is under way that these origins would have refused."""
    can_close: bool = boolean(tag=1)
    """In a response: the broker knows closed topics, and the other tagged fields of an origin."""
    is_optional: bool = boolean(tag=2)
    """In a question: fail if ZooKeeper is away. Otherwise a request thread waits until it returns."""
