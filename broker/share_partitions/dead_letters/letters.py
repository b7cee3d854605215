"""Records that a share group has given up on, on their way to its dead-letter topic (KIP-1191)."""

from __future__ import annotations

from enum import Enum
from typing import NamedTuple, Protocol

from odradek.broker.coordinators.share.persister import Done
from odradek.log.topic_partition import TopicPartition


class Cause(Enum):
    """Why delivery ended, as the dead letter's header says it."""

    REJECTED = "Offset rejected by client."
    DELIVERY_LIMIT = "Offset delivery count exceeded the threshold."


class DeadLetters(NamedTuple):
    """Consecutive offsets of a partition that this broker leads."""

    group_id: str
    partition: TopicPartition
    first_offset: int
    last_offset: int
    delivery_count: int
    cause: Cause
    topic_id: bytes | None
    """The id of the source topic, if known. The name may belong to another topic by the time of a retry."""


class DeadLetterQueue(Protocol):
    """Writes to the dead-letter topics of share groups. Thread-safe."""

    def send(self, letters: DeadLetters, on_done: Done) -> None:
        """Write one record for each offset. Does not block or raise, and retries for a bounded time.

        `on_done` is called exactly once, on any thread, with no lock held.
        """
