"""The partitions of a fetcher: their states, which have changed, and what is asked of the leader for each.

With thousands of partitions nearly all are as they were at the last fetch, so a round looks only at those that changed
or are not settled: that wait, are to be truncated, or are held back. Those that lag are looked at only while the
follower throttle is exceeded. Every few seconds it looks at all: retention may have raised a log start without anybody
here being told.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, NamedTuple

from odradek.broker.cluster.metadata_cache import Node
from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition

LOOK_AT_ALL_MS = 5_000
_pop, _set = dict.pop, dict.__setitem__


class InitialFetchState(NamedTuple):
    """How a follower starts. `topic_id` is the zero uuid if there is none."""

    topic_id: bytes
    leader: Node
    current_leader_epoch: int
    init_offset: int


class FetchPhase(Enum):
    TRUNCATING = "truncating"
    FETCHING = "fetching"
    REBUILDING = "waiting for the remote store"
    COMPARING = "asking the leader about records that may be missing"


_TRUNCATING, _FETCHING = FetchPhase.TRUNCATING, FetchPhase.FETCHING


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
    state: FetchPhase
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


Item = Callable[[TopicPartition, PartitionFetchState, int], FetchPartitionData | None]
"""What is asked for a partition at a (monotonic) time; None if it rests."""


class FetchStates(dict[TopicPartition, PartitionFetchState]):
    """The fetch state of each partition, in the order in which they are asked for.

    It is guarded by the fetcher's lock, and changed only by the methods here.
    """

    def __init__(self) -> None:
        super().__init__()
        self.changed: dict[TopicPartition, None] = {}
        """Since the last round, in the order of the changes."""
        self.has_unfetched = False
        """Whether any of those was put in another state than FETCHING."""

    def __setitem__(self, tp: TopicPartition, state: PartitionFetchState) -> None:
        super().__setitem__(tp, state)
        self.changed[tp] = None
        self.has_unfetched |= state.state is not _FETCHING

    def pop(self, tp: TopicPartition, *default: Any) -> Any:
        """Remove and return a partition's state, and note the partition as changed."""
        self.changed[tp] = None
        return super().pop(tp, *default)

    def put_last(self, tp: TopicPartition, state: PartitionFetchState) -> None:
        """Store, and move to the end of the order, so that busy partitions do not starve the others."""
        _pop(self, tp, None)
        _set(self, tp, state)
        self.changed[tp] = None
        if state.state is not _FETCHING:
            self.has_unfetched = True


class NextFetch:
    """What is asked of the leader, kept up to date. Used by the fetcher's rounds, under its lock."""

    def __init__(self, states: FetchStates, item: Item, is_throttling: Callable[[], bool] = lambda: True) -> None:
        """`is_throttling` tells whether `item` may now hold back a partition that is not in sync."""
        self._is_throttling = is_throttling
        self._states = states
        self._item = item
        self.partitions: dict[TopicPartition, FetchPartitionData] = {}
        # Sets that keep an order, so that one seed of a simulation is one sequence of requests.
        self._unsettled: dict[TopicPartition, None] = {}
        # Fetched, but not known to be in sync. After a new leader epoch the lag of an idle partition can stay unknown,
        # because Kafka's incremental fetch response leaves it out, so these may be all partitions.
        self._lagging: dict[TopicPartition, None] = {}
        self._changes: dict[TopicPartition, None] = {}
        self._all_again_ms = 0

    @property
    def is_settled(self) -> bool:
        """Whether nothing has to be truncated or compared. Lock-free: whoever changes that wakes the fetcher."""
        return not (self._unsettled or self._states.has_unfetched)

    def unsettled(self) -> list[tuple[TopicPartition, PartitionFetchState]]:
        """The partitions that may have to be truncated, with their states: the changed and the unfetched ones."""
        states = self._states
        return [(tp, state) for tp in self._unsettled | states.changed if (state := states.get(tp)) is not None]

    def update(self, now_ms: int) -> None:
        """Bring `partitions` up to date."""
        states, wanted = self._states, self.partitions
        looked_at: Collection[TopicPartition] = states.changed
        states.changed, states.has_unfetched = {}, False
        if self._unsettled or self._lagging:
            lagging = self._lagging if self._lagging and self._is_throttling() else {}
            looked_at = [*{**self._unsettled, **lagging, **dict.fromkeys(looked_at)}]
            self._unsettled = {}
            for tp in looked_at:
                self._lagging.pop(tp, None)
        if now_ms >= self._all_again_ms:
            self._all_again_ms, self._lagging = now_ms + LOOK_AT_ALL_MS, {}
            looked_at = [*states, *(tp for tp in looked_at if tp not in states)]
        for tp in looked_at:
            if (state := states.get(tp)) is None:
                item = None
            elif (item := self._item(tp, state, now_ms)) is None:
                self._unsettled[tp] = None
            elif state.lag != 0:
                self._lagging[tp] = None
            if wanted.get(tp) != item:
                wanted.pop(tp, None)
                if item is not None:
                    wanted[tp] = item
                self._changes[tp] = None

    def leave_out(self, partitions: Iterable[TopicPartition]) -> None:
        """Take partitions out of this round's fetch. The next round looks at them again."""
        for tp in partitions:
            self.partitions.pop(tp, None)
            self._unsettled[tp] = self._changes[tp] = None

    def take_changes(self) -> list[TopicPartition]:
        """Partitions of which something else, or nothing any more, is asked than when this was called last."""
        changes, self._changes = list(self._changes), {}
        return changes
