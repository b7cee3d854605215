"""Incremental fetch sessions (KIP-227) that read all their partitions in each fetch.

The broker does not use this module any more; it remains for programs that import it.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from copy import copy

from odradek._compat.standby import Standby
from odradek.broker.fetching._sessions import EVICTION_MS as EVICTION_MS
from odradek.broker.fetching._sessions import FINAL_EPOCH as FINAL_EPOCH
from odradek.broker.fetching._sessions import INITIAL_EPOCH as INITIAL_EPOCH
from odradek.broker.fetching._sessions import INVALID_SESSION_ID as INVALID_SESSION_ID
from odradek.broker.fetching._sessions import NUM_SHARDS as NUM_SHARDS
from odradek.broker.fetching._sessions import PartitionKey as PartitionKey
from odradek.broker.fetching._sessions import SessionCache
from odradek.broker.fetching._sessions import next_epoch as next_epoch
from odradek.broker.replication.results import FetchEntry, FetchPartitionData, LogReadResult
from odradek.broker.requests._fetch.responses import len_of as len_of
from odradek.broker.requests._fetch.responses import result_of as result_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import PartitionData

_new = tuple.__new__


class CachedPartition:
    """One partition in a session: what is wanted and what was last sent.

    In a follower's session it is also what a `RemoteReplica` holds while the partition rests.
    """

    __slots__ = ("earlier", "entry", "high_watermark", "key", "left_ms", "log_start_offset", "standby", "wanted")

    def __init__(self, key: PartitionKey, wanted: FetchPartitionData) -> None:
        self.key = key
        self.wanted = wanted
        topic, _, number = key
        self.entry: FetchEntry | None = None if topic is None else (_new(TopicPartition, (topic, number)), wanted)
        """What is read; None while the name of its topic is not known."""
        self.earlier: LogReadResult | None = None
        """The last read that found nothing, which the next fetch may use again."""
        self.high_watermark = -1
        self.log_start_offset = -1
        self.standby: Standby[CachedPartition] | None = None
        """That of its session if it is a follower's, and while it is in it."""
        self.left_ms = 0

    @property
    def topic_partition(self) -> TopicPartition | None:
        return None if self.entry is None else self.entry[0]

    @property
    def is_member(self) -> bool:
        return self.standby is not None

    @property
    def fetched_ms(self) -> int:
        standby = self.standby
        return self.left_ms if standby is None else standby.fetched_ms

    def end(self, topic_partition: TopicPartition) -> None:
        standby = self.standby
        if standby is not None:
            standby.wake(self, topic_partition)

    def maybe_update(self, answer: PartitionData, *, update: bool) -> bool:
        """Whether the fetcher has to hear of `answer`; with `update`, remember that it did."""
        return (self if update else copy(self)).note_sent(result_of(answer))

    def note_sent(self, result: LogReadResult) -> bool:
        """Whether the fetcher has to hear of `result`, which from now on it is taken to know."""
        is_news = self.high_watermark != result.high_watermark or self.log_start_offset != result.log_start_offset
        # After an error or a divergence the next good result is sent in full.
        self.high_watermark = -1 if result.error or result.diverging_epoch else result.high_watermark
        self.log_start_offset = result.log_start_offset
        return is_news or result.size > 0 or not result.is_nothing


Outcome = tuple[CachedPartition, LogReadResult]
"""A partition of a fetch, and what was read of it or why nothing was."""


class FetchSession:
    """One session. `lock` guards everything but `id`."""

    __slots__ = (
        "cached_size",
        "created_ms",
        "epoch",
        "id",
        "last_used_ms",
        "lock",
        "partitions",
        "privileged",
        "standby",
        "uses_topic_ids",
    )

    def __init__(
        self,
        session_id: int,
        privileged: bool,
        partitions: dict[tuple[str | bytes, int], CachedPartition],
        uses_topic_ids: bool,
        now_ms: int,
        standby: Standby[CachedPartition] | None = None,
    ) -> None:
        """`standby` is that of a follower's session, with all of `partitions` active."""
        self.id = session_id
        self.lock = threading.Lock()
        self.privileged = privileged
        self.partitions = partitions
        self.uses_topic_ids = uses_topic_ids
        self.created_ms = now_ms
        self.last_used_ms = now_ms
        self.epoch = 1
        self.cached_size = len(partitions)
        self.standby = standby
        for cached in partitions.values():
            cached.standby = standby

    def close(self) -> None:
        """It has nothing to give back."""

    def identity(self, key: PartitionKey) -> tuple[str | bytes, int]:
        if self.uses_topic_ids:
            return key.topic_id, key.partition
        return key.topic or "", key.partition

    def apply(self, wanted: Iterable[Wanted], forgotten: Iterable[PartitionKey]) -> None:
        standby, partitions, by_id = self.standby, self.partitions, self.uses_topic_ids
        for key, request in wanted:
            cached = partitions.get(key[1:] if by_id else (key[0] or "", key[2]))  # its identity
            if cached is None:
                cached = partitions[self.identity(key)] = CachedPartition(key, request)
                cached.standby = standby
            else:
                if standby is not None and request.current_leader_epoch != cached.wanted.current_leader_epoch:
                    cached.high_watermark = -1  # a follower discards a response to a request of its former epoch
                cached.wanted = request
                if cached.entry is not None:
                    cached.entry = cached.entry[0], request
            if standby is not None:
                standby.active[cached] = None
        for key in forgotten:
            cached = self.partitions.pop(self.identity(key), None)
            if cached is not None and standby is not None:
                cached.left_ms = standby.fetched_ms
                cached.standby = None
                standby.active.pop(cached, None)


class FetchSessionCache(SessionCache[FetchSession]):
    """All sessions of a broker: at most `slots`."""

    def wall_ms(self) -> int:
        return self._clock.wall_ms()

    def touch(self, session: FetchSession) -> None:
        self.note_use(session, len(session.partitions))

    def maybe_create(
        self,
        privileged: bool,
        partitions: dict[tuple[str | bytes, int], CachedPartition],
        uses_topic_ids: bool,
    ) -> int:
        """The id of a new session, or 0 if there is no room for one."""

        def make(session_id: int, now_ms: int) -> FetchSession:
            standby = Standby(partitions.values(), self.wall_ms()) if privileged else None
            return FetchSession(session_id, privileged, partitions, uses_topic_ids, now_ms, standby)

        return self.add(privileged, len(partitions), make)


Wanted = tuple[PartitionKey, FetchPartitionData]
