"""What commands and brokers tell each other about topics that are filled with a copy of another topic.

The messages travel in the tagged field of `replica_tags.py`. A broker that answers without one cannot take a copy.

| Message, without resources | Content of the request | Content of the response |
|---|---|---|
| DescribeConfigs | `TopicOrigins` with only the topics | Their `TopicOrigins` |
| IncrementalAlterConfigs | The wanted `TopicOrigins` | `TopicOrigins` with only the topics and errors |

The batches travel in a Produce request with `FILL_ACKS`. A partition's records are then the log end offset that they
continue, as `FILL_PREFIX`, and any number of batches with their own offsets.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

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


class Origin(NamedTuple):
    """The topic of which a topic is a copy at the same offsets, and whether it takes the records of producers."""

    topic_id: bytes
    """`ZERO_UUID` for a closed topic that is no copy."""
    ends: tuple[int, ...] | None = None
    """Each partition's end offset when the copy was opened to producers. None while it is being filled."""
    complete_ms: int = 0
    """A time at which the copy lacked nothing of its origin, or had not begun."""
    checked_ends: tuple[int, ...] = ()
    """While it is being filled, for each partition: 0, or an offset below which only markers and aborted records follow
    the copy's end. It is empty if all would be 0."""
    may_lack: bool = False
    """Whether the origin may have had records beyond `ends`, as after a restore or the loss of the source."""
    new_starts: tuple[int, ...] = ()
    """The offsets at which new records begin, if a gap lies between `ends` and those."""
    earlier: tuple[Ancestor, ...] = ()
    """What the topic had in common with other topics before this copy, the latest first."""
    successor: bytes | None = None
    """For a closed topic, the id of the topic that takes the records of its producers instead."""
    is_early: bool = False
    """Whether it was opened before the end of a whole cluster's move. Brokers of 0.13.0 forget this."""

    @property
    def is_filling(self) -> bool:
        return self.ends is None

    @property
    def is_closed(self) -> bool:
        return self.successor is not None

    @property
    def is_open(self) -> bool:
        return not (self.is_filling or self.is_closed)

    @property
    def history(self) -> tuple[Ancestor, ...]:
        """All that the topic is known to have in common with others, the latest first. An id occurs only once."""
        if not self.ends:
            return self.earlier
        return Ancestor(self.topic_id, self.ends), *(each for each in self.earlier if each.topic_id != self.topic_id)

    def end_of(self, partition: int) -> int:
        """The offset below which a partition has the origin's records. It is 0 for one that was added later."""
        return self.ends[partition] if self.ends is not None and partition < len(self.ends) else 0


ORIGINAL: Final = Origin(ZERO_UUID, ())
"""Stands for the origin of a topic that is no copy. It is stored only with a `successor`."""


class TopicAncestor(Struct):
    topic_id: bytes = uuid()
    ends: list[int] = array(int64)


class TopicOrigin(Struct):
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

    @classmethod
    def of(cls, topic: str, origin: Origin | None) -> TopicOrigin:
        if origin is None:
            return cls(topic=topic)
        found = cls(topic=topic, is_copy=True, origin_id=origin.topic_id, complete_ms=origin.complete_ms)
        found.checked_ends, found.new_starts = list(origin.checked_ends), list(origin.new_starts)
        found.earlier = [TopicAncestor(topic_id=each.topic_id, ends=list(each.ends)) for each in origin.earlier]
        found.may_lack, found.successor = origin.may_lack, origin.successor or ZERO_UUID
        found.is_early = origin.is_early
        if origin.ends is not None:
            found.ends = list(origin.ends)
        return found

    def to_origin(self) -> Origin | None:
        """None for a topic that is no copy, and is not closed."""
        if not self.is_copy:
            return None
        return Origin(
            self.origin_id,
            None if self.ends is None else tuple(self.ends),
            self.complete_ms,
            tuple(self.checked_ends),
            self.may_lack,
            tuple(self.new_starts),
            tuple(Ancestor(each.topic_id, tuple(each.ends)) for each in self.earlier),
            None if self.successor == ZERO_UUID else self.successor,
            self.is_early,
        )


class TopicOrigins(Message, flexible=0):
    topics: list[TopicOrigin] = array(TopicOrigin)
    awaits_appends: bool = boolean(tag=0)
    """In a question: answer only once no append is under way that these origins would have refused."""
    can_close: bool = boolean(tag=1)
    """In a response: the broker knows closed topics, and the other tagged fields of an origin."""
