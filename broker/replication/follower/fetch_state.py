"""State of one partition in a replica fetcher."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum
from typing import NamedTuple

from odradek.broker.cluster.metadata_cache import Node


class InitialFetchState(NamedTuple):
    """How a follower starts. `topic_id` is the zero uuid if there is none."""

    topic_id: bytes
    leader: Node
    current_leader_epoch: int
    init_offset: int


class ReplicaState(Enum):
    TRUNCATING = "truncating"
    FETCHING = "fetching"
    REBUILDING = "waiting for the remote store"
    COMPARING = "asking the leader about records that may be missing"


_TRUNCATING, _FETCHING = ReplicaState.TRUNCATING, ReplicaState.FETCHING


@dataclass(slots=True, unsafe_hash=True)  # a frozen one takes five times as long to create
class PartitionFetchState:
    """Only an ordinary response changes it, on the fetcher's thread. Every other step makes a new one.

    `lag` is unknown (`None`) until the first answer. `delay_until_ms` is a monotonic time until which the partition
    rests, 0 if it does not.
    """

    topic_id: bytes
    fetch_offset: int
    lag: int | None
    current_leader_epoch: int
    delay_until_ms: int
    state: ReplicaState
    last_fetched_epoch: int = -1

    @property
    def is_replica_in_sync(self) -> bool:
        return self.lag is not None and self.lag <= 0

    def is_delayed(self, now_ms: int) -> bool:
        return self.delay_until_ms > now_ms

    def is_ready(self, now_ms: int) -> bool:
        return self.state is _FETCHING and self.delay_until_ms <= now_ms

    def is_truncating(self, now_ms: int) -> bool:
        return self.state is _TRUNCATING and self.delay_until_ms <= now_ms

    def with_(self, **changes: object) -> PartitionFetchState:
        return replace(self, **changes)  # type: ignore[arg-type]
