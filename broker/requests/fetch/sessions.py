"""A reader that is a fetch session (KIP-227): requests and responses name only what has changed."""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication.results import LogReadResult
from odradek.broker.requests.fetch.cached_partitions import CachedPartition, Topic
from odradek.broker.requests.fetch.parsing import FetchSpec
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.broker.requests.fetch.responses import Member, Settled
from odradek.broker.requests.fetch_session_cache import INVALID_SESSION_ID, SessionCache, next_epoch
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

_NONE: Final = ErrorCode.NONE
_STATE: Final = attrgetter("key", "data", "high_watermark", "log_start_offset")
_WANTED: Final = attrgetter("wanted")
_RANK: Final = attrgetter("rank")

_INDEX, _EPOCH = 0, 1
"""The places of the partition and the current leader epoch in a row of `FetchPartition`."""


class FetchSession:
    """A fetch session in the cache. `lock` guards the epoch, and which reader serves it."""

    __slots__ = ("cached_size", "created_ms", "epoch", "id", "last_used_ms", "lock", "privileged", "reader")

    def __init__(self, reader: SessionReader, session_id: int, now_ms: int) -> None:
        self.id, self.epoch, self.lock = session_id, 1, threading.Lock()
        self.created_ms = self.last_used_ms = now_ms
        self.privileged, self.cached_size = reader.is_broker, reader.size
        self.reader, reader.session_id = reader, session_id

    def cost(self) -> int:
        """The partitions that its next fetch has to look at. A client's topics are authorized too."""
        reader = self.reader
        return len(reader.marked) + len(reader.refused) + (0 if self.privileged else len(reader.topics) // 2)

    def close(self) -> None:
        with self.lock:
            self.reader.close()

    def begin(self, epoch: int, uses_topic_ids: bool) -> SessionReader | ErrorCode:
        """The reader for the next fetch. If the last one is not over, it keeps its reader, and this one gets a copy."""
        with self.lock:
            reader = self.reader
            if reader.is_closed:
                return ErrorCode.FETCH_SESSION_ID_NOT_FOUND
            if self.epoch != epoch:
                return ErrorCode.INVALID_FETCH_SESSION_EPOCH
            if reader.uses_topic_ids != uses_topic_ids:
                return ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR
            self.epoch = next_epoch(epoch)
            if reader.is_busy:
                self.reader = reader.overtake()
            reader = self.reader
            reader.is_busy = True
            return reader


class SessionReader(ClientReader):
    """The reader of a fetch session. Its first fetch is a full one, and the session is made with the response."""

    def __init__(self, broker: BrokerContext, uses_topic_ids: bool) -> None:
        super().__init__(broker)
        self.uses_topic_ids = uses_topic_ids
        self.session_id = INVALID_SESSION_ID
        self._is_overtaken = self._has_unnamed = False

    def overtake(self) -> SessionReader:
        """Close this reader, whose fetch is not over, and return a copy for the session's next fetch.

        Its own fetch will get an error. The copy has told its fetcher nothing, so it reports every partition.
        """
        copy = SessionReader(self.broker, self.uses_topic_ids)
        copy.session_id = self.session_id
        for each in sorted(self.all_wanted(), key=_RANK):
            copy.put(copy._topic(each.topic.name, each.topic.id), each.row)
        self._is_overtaken = True
        self.close()
        return copy

    def apply(self, asked: FetchSpec, names: Mapping[bytes, str]) -> None:
        """Follow a request. `names` may now have a topic whose id was unknown."""
        by_id, is_follower = self.uses_topic_ids, asked.replica_id >= 0
        for name, topic_id, rows in asked.topics:
            if not rows:
                continue
            if (topic := self.topics.get(topic_id if by_id else name)) is None:
                topic = self._topic(names.get(topic_id) if by_id else name, topic_id)
            for row in rows:
                if is_follower and (known := topic.wanted.get(row[_INDEX])) and known.row[_EPOCH] != row[_EPOCH]:
                    known.high_watermark = -1  # a follower discards a response to a request of its former leader epoch
                self.put(topic, row)
        if asked.forgotten and self.session_id:
            for name, topic_id, numbers in asked.forgotten:
                of = self.topics.get(topic_id if by_id else name)
                for number in numbers:
                    if of is not None and number in of.wanted:
                        self.drop(of.wanted[number])
        if self._has_unnamed:
            self._resolve(names)

    def _topic(self, name: str | None, topic_id: bytes) -> Topic:
        self._has_unnamed |= name is None
        return self.topics.setdefault(topic_id if self.uses_topic_ids else name, Topic(name, topic_id))

    def _resolve(self, names: Mapping[bytes, str]) -> None:
        unnamed = [topic for topic in self.topics.values() if topic.name is None]
        for topic in unnamed:
            if (name := names.get(topic.id)) is not None:
                topic.name, self._judged = name, None
                for each in topic.wanted.values():
                    each.key = each.key._replace(topic=name)
        self._has_unnamed = any(topic.name is None for topic in unnamed)

    def state(self) -> tuple[Any, ...]:
        """A value for comparing sessions: those with equal states get the same response to the same request."""
        wanted = chain.from_iterable(map(dict.values, map(_WANTED, self.topics.values())))
        return not self.session_id, *map(_STATE, sorted(wanted, key=_RANK))

    def respond_to(self, members: list[Member]) -> None:
        outcomes = list(self.found.items())
        if len(outcomes) > 1:
            outcomes.sort(key=_rank)
        if self.refused:
            outcomes[:0] = sorted(self.refused.items(), key=_rank)
        self.responses.respond(members, outcomes, self.size)

    def count_named(self, outcomes: Sequence[tuple[CachedPartition, LogReadResult]], width: int) -> int:
        if not self.session_id:
            return width
        return sum(not _is_known(each if each.reader is self else self._own(each), result) for each, result in outcomes)

    def _own(self, wanted: CachedPartition) -> CachedPartition:
        """This session's subscription to the same partition."""
        name, topic_id, number = wanted.key
        return self.topics[topic_id if self.uses_topic_ids else name].wanted[number]

    def settle(self, outcomes: Sequence[tuple[CachedPartition, LogReadResult]]) -> Settled:
        """Record these results as known to the fetcher, and return those that the response has to name.

        They may be those of another session, whose fetch this one has shared. Its own subscriptions are then marked.
        """
        sent, is_full = [], not self.session_id
        for outcome in outcomes:
            each, result = outcome
            if each.reader is not self:
                each = self._own(each)
                self.marked[each] = None
            if result.size or is_full:  # what has returned records goes to the end, and so starves no other
                self.last_rank = each.rank = self.last_rank + 1
            elif _is_known(each, result):
                continue
            # After an error or a divergence the next good result is sent in full.
            each.high_watermark = -1 if result.error or result.diverging_epoch else result.high_watermark
            each.log_start_offset = result.log_start_offset
            sent.append(outcome)
        if self.found:
            self.found = {}
        if is_full:
            sessions: SessionCache[FetchSession] = self.broker.fetch_bounds.sessions
            if not self.size or not sessions.add(self.is_broker, self.size, partial(FetchSession, self)):
                self.close()
        self.end()
        if self._is_overtaken:
            return ErrorCode.INVALID_FETCH_SESSION_EPOCH, self.session_id, ()
        return _NONE, self.session_id if self.size else INVALID_SESSION_ID, sent

    def give_up(self) -> int:
        """End the fetch without telling the fetcher any result. Returns the session id."""
        if not self.session_id:
            self.close()
        self.end()
        return self.session_id


def _is_known(wanted: CachedPartition, result: LogReadResult) -> bool:
    """Whether an incremental response leaves this result out."""
    return (
        wanted.high_watermark == result.high_watermark
        and wanted.log_start_offset == result.log_start_offset
        and (result.basis is not None or result.is_nothing)
    )


def _rank(outcome: tuple[CachedPartition, LogReadResult]) -> int:
    wanted, _ = outcome
    return wanted.rank
