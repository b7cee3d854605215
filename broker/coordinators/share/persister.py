"""The stored state of share partitions, as partition leaders and group coordinators see it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import NamedTuple, Protocol

from odradek.network.protocol.errors import ApiError

UNINITIALIZED = -1
"""The start offset until a leader has applied `share.auto.offset.reset`; also an epoch or count that is not known."""


class ShareKey(NamedTuple):
    """A share partition: one partition as one share group consumes it."""

    group_id: str
    topic_id: bytes
    partition: int


class RecordState(IntEnum):
    """The state of a record in a share partition, with the codes that are stored. ACQUIRED is never stored."""

    AVAILABLE = 0
    ACQUIRED = 1
    ACKNOWLEDGED = 2
    ARCHIVING = 3
    ARCHIVED = 4


class StateBatch(NamedTuple):
    """Consecutive offsets with the same state and delivery count."""

    first_offset: int
    last_offset: int
    state: int
    delivery_count: int


class StoredState(NamedTuple):
    """All that is stored of a share partition. The batches are in order, disjoint, and not below the start offset."""

    state_epoch: int
    start_offset: int
    batches: Sequence[StateBatch]


class StateChange(NamedTuple):
    """A leader's write: the new start offset, and the batches that changed.

    `complete_count` is the number of records from the start offset on that are acknowledged or archived.
    """

    state_epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int
    batches: Sequence[StateBatch]


class StateSummary(NamedTuple):
    """What is needed to report the start offset and the lag of a share partition."""

    state_epoch: int
    leader_epoch: int
    start_offset: int
    complete_count: int

    @property
    def has_lag(self) -> bool:
        return UNINITIALIZED not in (self.start_offset, self.complete_count)

    def lag(self, end_offset: int) -> int:
        """The records below the end offset that are not finished. Needs `has_lag`."""
        return max(end_offset - self.start_offset - self.complete_count, 0)


Done = Callable[[ApiError | None], None]
"""Called with None once the change is replicated, or with the error."""


class Persister(Protocol):
    """Reaches the share coordinator of a key, on this broker or another. Thread-safe.

    No method blocks or raises. Each calls its callback exactly once, on any thread, possibly before it returns, and
    with no lock of the persister or the coordinator held. A coordinator that is loading or has moved is retried for a
    bounded time.
    """

    def initialize(self, key: ShareKey, state_epoch: int, start_offset: int, on_done: Done) -> None:
        """Create the state, or replace it. Writes with an older state epoch are fenced from then on."""

    def read(self, key: ShareKey, leader_epoch: int, on_done: Callable[[StoredState | ApiError], None]) -> None:
        """Load the state for a leader. Writes with an older leader epoch are fenced from then on."""

    def write(self, key: ShareKey, change: StateChange, on_done: Done) -> None:
        """Store a change. Callers have at most one write of a key in progress."""

    def summarize(self, key: ShareKey, on_done: Callable[[StateSummary | ApiError], None]) -> None:
        """Look up the start offset; UNINITIALIZED for a key without state."""

    def delete(self, key: ShareKey, on_done: Done) -> None:
        """Delete the state, if there is any."""
