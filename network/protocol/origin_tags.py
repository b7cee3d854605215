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

FILL_ACKS: Final = -9_000
"""It means `acks=all`. Other brokers refuse such a request, for these acks or for its records."""
FILL_PREFIX: Final = struct.Struct(">q")


class Origin(NamedTuple):
    """The topic of which a topic is a copy at the same offsets."""

    topic_id: bytes
    ends: tuple[int, ...] | None = None
    """Each partition's end offset when the copy was opened to producers. None while it is being filled."""
    complete_ms: int = 0
    """A time at which the copy lacked nothing of its origin, or had not begun."""
    checked_ends: tuple[int, ...] = ()
    """While it is being filled, for each partition: 0, or an offset below which only markers and aborted records follow
    the copy's end. It is empty if all would be 0."""

    @property
    def is_filling(self) -> bool:
        return self.ends is None

    def end_of(self, partition: int) -> int:
        """The offset below which a partition has the origin's records. It is 0 for one that was added later."""
        return self.ends[partition] if self.ends is not None and partition < len(self.ends) else 0


class TopicOrigin(Struct):
    topic: str = string()
    error_code: int = int16()
    error_message: str | None = string(nullable="0+", default=None)
    is_copy: bool = boolean()
    origin_id: bytes = uuid()
    ends: list[int] = array(int64, nullable="0+", default=None)
    complete_ms: int = int64()
    checked_ends: list[int] = array(int64)

    @classmethod
    def of(cls, topic: str, origin: Origin | None) -> TopicOrigin:
        if origin is None:
            return cls(topic=topic)
        found = cls(topic=topic, is_copy=True, origin_id=origin.topic_id, complete_ms=origin.complete_ms)
        found.checked_ends = list(origin.checked_ends)
        if origin.ends is not None:
            found.ends = list(origin.ends)
        return found

    def to_origin(self) -> Origin | None:
        """None for a topic that is no copy."""
        ends = None if self.ends is None else tuple(self.ends)
        return Origin(self.origin_id, ends, self.complete_ms, tuple(self.checked_ends)) if self.is_copy else None


class TopicOrigins(Message, flexible=0):
    topics: list[TopicOrigin] = array(TopicOrigin)
