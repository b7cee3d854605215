"""Incremental fetch sessions (KIP-227): their ids and epochs, and the cache that bounds them.

The cache holds its sessions in shards. When a shard is full, old sessions give way, and a newcomer that ranks below all
of them is served without one.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Final, Generic, NamedTuple, Protocol, TypeVar

from odradek.platform.chance import Chance
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock

INVALID_SESSION_ID = 0
INITIAL_EPOCH = 0
FINAL_EPOCH = -1
NUM_SHARDS = 8
EVICTION_MS = 120_000
_MAX_INT = 2**31 - 1

MAX_SUBSCRIPTIONS: Final = 100_000
"""All connections of a broker keep this many, at almost 1 KB each."""


def next_epoch(epoch: int) -> int:
    """The session epoch after `epoch`: 1 after the largest, and -1 stays."""
    if epoch < 0:
        return FINAL_EPOCH
    return 1 if epoch == _MAX_INT else epoch + 1


class PartitionKey(NamedTuple):
    """A partition as the fetcher names it: by name, or by id (the name then is what the broker knows, or `None`)."""

    topic: str | None
    topic_id: bytes
    partition: int


class CachedSession(Protocol):
    """What the cache knows of a session. The `privileged` ones are those of the cluster's brokers."""

    id: int
    privileged: bool
    created_ms: int
    last_used_ms: int
    cached_size: int

    def close(self) -> None:
        """Release a session that has left the cache."""


S = TypeVar("S", bound=CachedSession)


@dataclass(slots=True)
class _Shard(Generic[S]):
    """A part of the cache with its own lock and id range."""

    lock: threading.Lock
    sessions: dict[int, S]
    max_entries: int
    first_id: int
    last_id: int
    evictions: int = 0
    num_partitions: int = 0

    def victim(self, privileged: bool, size: int, now_ms: int) -> S | None:
        """The session that gives way to a newcomer, if the rules name one. Call under `lock`."""
        oldest = min(self.sessions.values(), key=attrgetter("last_used_ms"), default=None)
        if oldest is None or now_ms - oldest.last_used_ms > EVICTION_MS:
            return oldest
        candidates = [
            session
            for session in self.sessions.values()
            if now_ms - session.created_ms > EVICTION_MS or (privileged and not session.privileged)
        ]
        victim = min(
            candidates, key=lambda session: (session.privileged, session.cached_size, session.id), default=None
        )
        return None if victim is None or (privileged, size) < (victim.privileged, victim.cached_size) else victim


class SessionCache(Generic[S]):
    """All sessions of a broker: at most `slots`, over eight shards; the session id tells the shard."""

    def __init__(self, slots: int, clock: Clock, chance: Chance, metrics: Metrics) -> None:
        self._clock = clock
        self._chance = chance
        width = _MAX_INT // NUM_SHARDS
        self._shards: list[_Shard[S]] = [
            _Shard(threading.Lock(), {}, slots // NUM_SHARDS, max(1, i * width), (i + 1) * width - 1)
            for i in range(NUM_SHARDS)
        ]
        self._width = width
        self._by_range = [*self._shards, self._shards[-1]]  # the last ids lie beyond the shards' equal ranges
        self._next_shard = 0
        group, type_ = "kafka.server", "FetchSessionCache"
        metrics.gauge(group, type_, "NumIncrementalFetchSessions", lambda: float(self.num_sessions))
        metrics.gauge(group, type_, "NumIncrementalFetchPartitionsCached", lambda: float(self.num_partitions))
        metrics.gauge(group, type_, "IncrementalFetchSessionEvictionsPerSec", lambda: float(self.evictions))

    @property
    def num_sessions(self) -> int:
        return sum(len(shard.sessions) for shard in self._shards)

    @property
    def num_partitions(self) -> int:
        return sum(shard.num_partitions for shard in self._shards)

    @property
    def evictions(self) -> int:
        return sum(shard.evictions for shard in self._shards)

    def get(self, session_id: int) -> S | None:
        # Lock-free: a lookup is one step.
        return None if session_id <= 0 else self._by_range[session_id // self._width].sessions.get(session_id)

    def remove(self, session_id: int) -> None:
        shard = self._by_range[max(session_id, 0) // self._width]
        with shard.lock:
            if (session := shard.sessions.pop(session_id, None)) is None:
                return
            shard.num_partitions -= session.cached_size
        session.close()

    def note_use(self, session: S, size: int) -> None:
        """Record that a session was used now, and has `size` partitions."""
        session.last_used_ms = self._clock.monotonic_ms()
        if size != session.cached_size:
            shard = self._by_range[session.id // self._width]
            with shard.lock:
                if session.id in shard.sessions:
                    shard.num_partitions += size - session.cached_size
                    session.cached_size = size

    def add(self, privileged: bool, size: int, make: Callable[[int, int], S]) -> int:
        """The id of a new session, or 0 if there is no room for one. `make` gets that id and the monotonic time."""
        now, victim = self._clock.monotonic_ms(), None
        # Lock-free: two threads that get the same shard take turns there.
        shard = self._shards[self._next_shard % NUM_SHARDS]
        self._next_shard += 1
        with shard.lock:
            if len(shard.sessions) >= shard.max_entries:
                if (victim := shard.victim(privileged, size, now)) is None:
                    return INVALID_SESSION_ID
                del shard.sessions[victim.id]
                shard.num_partitions -= victim.cached_size
                shard.evictions += 1
            session_id = self._chance.randrange(shard.first_id, shard.last_id + 1)
            while session_id in shard.sessions:
                session_id = self._chance.randrange(shard.first_id, shard.last_id + 1)
            shard.sessions[session_id] = make(session_id, now)
            shard.num_partitions += size
        if victim is not None:
            victim.close()
        return session_id


class Bounds:
    """The bounds on what fetch readers keep between requests.

    Sessions have the slots of their cache. The readers of connections share `MAX_SUBSCRIPTIONS`.
    """

    def __init__(self, sessions: SessionCache[Any]) -> None:
        self.sessions = sessions
        self.subscriptions = 0
        self._sizes: dict[object, int] = {}
        self._lock = threading.Lock()

    def resize(self, reader: object, size: int) -> bool:
        """Let a connection's reader keep `size` subscriptions.

        Returns False, and changes nothing, if there is no room.
        """
        with self._lock:
            growth = size - self._sizes.get(reader, 0)
            if growth > 0 and self.subscriptions + growth > MAX_SUBSCRIPTIONS:
                return False
            self.subscriptions += growth
            if size:
                self._sizes[reader] = size
            else:
                self._sizes.pop(reader, None)
            return True
