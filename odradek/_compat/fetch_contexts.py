"""How a fetch request relates to sessions (KIP-227): what it reads, and what of that its answer tells.

The broker does not use this module any more; it remains for programs that import it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from itertools import starmap
from types import MappingProxyType

from odradek._compat.fetch_session import (
    FINAL_EPOCH,
    INITIAL_EPOCH,
    INVALID_SESSION_ID,
    CachedPartition,
    FetchSession,
    FetchSessionCache,
    Outcome,
    PartitionKey,
    Wanted,
    next_epoch,
    result_of,
)
from odradek._compat.standby import Standby, Watch
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import CONSUMER_REPLICA_ID, FetchEntry, LogReadResult
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.purgatory import DelayedOperation

Answer = tuple[PartitionKey, PartitionData]
_NONE = ErrorCode.NONE

Settled = tuple[ErrorCode, int, Sequence[Outcome]]
"""The top-level error, the session id, and what to send."""


class FetchContext:
    """How one request relates to sessions: which partitions it reads, and how its answer is shaped.

    `error` is set when the request's session id or epoch does not fit; then there is nothing to read.
    """

    error = ErrorCode.NONE
    cached: Sequence[CachedPartition] = ()
    """What to read, in order."""

    def partitions(self) -> Iterable[Wanted]:
        """What to read, in order."""
        return [(cached.key, cached.wanted) for cached in self.cached]

    def cached_of(self, key: PartitionKey) -> CachedPartition:
        """The partition that the request names so. Raises KeyError."""
        return self._by_key()[key]

    def _by_key(self) -> dict[PartitionKey, CachedPartition]:
        return {cached.key: cached for cached in self.cached}

    def news(
        self, read: Sequence[CachedPartition], results: Sequence[tuple[TopicPartition, LogReadResult]]
    ) -> list[Outcome]:
        """The partitions with their results, without those that found nothing and that `settle` would leave out."""
        return [(cached, result) for cached, (_, result) in zip(read, results)]  # noqa: B905  (slow with the keyword)

    def settle(self, outcomes: Sequence[Outcome]) -> Settled:
        """Decide what to send, and update the session."""
        return self.error, INVALID_SESSION_ID, () if self.error else outcomes

    def is_known(self, key: PartitionKey, result: LogReadResult) -> bool:
        """Whether `finish` would leave out the answer of a read that found nothing, so that it need not be made."""
        return False

    def finish(self, answers: Sequence[Answer]) -> tuple[ErrorCode, int, Sequence[Answer]]:
        """`settle` for the partitions of a response."""
        known = self._by_key()
        given = {result_of(answer): (key, answer) for key, answer in answers if key in known}
        error, session_id, sent = self.settle([(known[key], result) for result, (key, _) in given.items()])
        return error, session_id, [given[result] for _, result in sent]

    def throttled(self) -> int:
        """The session id of an empty, throttled answer."""
        return INVALID_SESSION_ID


class SessionErrorContext(FetchContext):
    def __init__(self, error: ErrorCode) -> None:
        self.error = error


class SessionlessContext(FetchContext):
    """A full fetch that wants no session."""

    def __init__(self, wanted: Sequence[Wanted]) -> None:
        self.cached = list(starmap(CachedPartition, wanted))


class FullContext(SessionlessContext):
    """A full fetch that asks for a session; it is made while the answer is."""

    def __init__(
        self, wanted: Sequence[Wanted], cache: FetchSessionCache, privileged: bool, uses_topic_ids: bool
    ) -> None:
        super().__init__(wanted)
        self._cache = cache
        self._privileged = privileged
        self._uses_topic_ids = uses_topic_ids

    def settle(self, outcomes: Sequence[Outcome]) -> Settled:
        partitions: dict[tuple[str | bytes, int], CachedPartition] = {}
        for cached, result in outcomes:
            cached.note_sent(result)
            key = cached.key
            partitions[key.topic_id if self._uses_topic_ids else key.topic or "", key.partition] = cached
        return _NONE, self._cache.maybe_create(self._privileged, partitions, self._uses_topic_ids), outcomes


class IncrementalContext(FetchContext):
    """A request within a session; the answer leaves out what has not changed."""

    def __init__(self, session: FetchSession, epoch: int, wanted: Sequence[Wanted] | None = None) -> None:
        """Under the session's lock. It reads the `wanted` partitions of the session, by default all."""
        self._session = session
        self._next_epoch = next_epoch(epoch)
        self.cached = list(session.partitions.values()) if wanted is None else [self.cached_of(k) for k, _ in wanted]

    def cached_of(self, key: PartitionKey) -> CachedPartition:
        return self._session.partitions[self._session.identity(key)]

    def _by_key(self) -> dict[PartitionKey, CachedPartition]:
        return {cached.key: cached for cached in list(self._session.partitions.values())}

    def news(
        self, read: Sequence[CachedPartition], results: Sequence[tuple[TopicPartition, LogReadResult]]
    ) -> list[Outcome]:
        # Without the lock: only `settle` changes what was sent, and it refuses all but the newest request.
        outcomes = []
        for cached, (_, result) in zip(read, results):  # noqa: B905
            if (
                result.size
                or cached.high_watermark != result.high_watermark
                or cached.log_start_offset != result.log_start_offset
                or (result.basis is None and not result.is_nothing)
            ):
                outcomes.append((cached, result))
            elif cached.earlier is not result:
                self._found_nothing(cached, result)
        return outcomes

    def _found_nothing(self, cached: CachedPartition, result: LogReadResult) -> None:
        cached.earlier = result

    def is_known(self, key: PartitionKey, result: LogReadResult) -> bool:
        cached = self._session.partitions.get(self._session.identity(key))
        return cached is None or not copy(cached).note_sent(result)

    def settle(self, outcomes: Sequence[Outcome]) -> Settled:
        session = self._session
        partitions, standby = session.partitions, session.standby
        with session.lock:
            if session.epoch != self._next_epoch:
                return ErrorCode.INVALID_FETCH_SESSION_EPOCH, session.id, ()
            sent = []
            for outcome in outcomes:
                cached, result = outcome
                if not cached.note_sent(result):
                    continue
                sent.append(outcome)
                if result.size and len(partitions) > 1:
                    # What returned data goes to the end, so that it does not starve the others.
                    identity = session.identity(cached.key)
                    partitions[identity] = partitions.pop(identity)
                    if standby is not None:
                        standby.put_last(cached)
            return _NONE, session.id, sent

    def throttled(self) -> int:
        return self._session.id


class FollowerContext(IncrementalContext):
    """A follower's request within a session: what rests is left out."""

    slots: Mapping[TopicPartition, object] = MappingProxyType({})
    """The broker's partitions. With them, `news` lets those rest of which there is nothing to report."""

    def __init__(
        self,
        session: FetchSession,
        standby: Standby[CachedPartition],
        epoch: int,
        read: Mapping[CachedPartition, object],
        replica_id: int,
    ) -> None:
        self._session = session
        self._next_epoch = next_epoch(epoch)
        self.cached = list(read)
        self._standby = standby
        self._read = read
        self._replica_id = replica_id

    def woken_partitions(self) -> list[CachedPartition]:
        """What has to be read in addition, as it has ended its rest since the fetch came."""
        read = self._read
        return [
            cached
            for cached in list(self._standby.active)
            if cached not in read and cached.standby is not None and cached.entry is not None
        ]

    def woken(self) -> Sequence[tuple[PartitionKey, FetchEntry]]:
        """`woken_partitions`, as the fetch names them and as they are read."""
        return [(cached.key, cached.entry) for cached in self.woken_partitions() if cached.entry]

    def _found_nothing(self, cached: CachedPartition, result: LogReadResult) -> None:
        if cached.entry is not None and type(slot := self.slots.get(cached.entry[0])) is Partition:
            self._standby.let_rest(cached, slot, self._replica_id)

    @property
    def has_resting(self) -> bool:
        """Whether the session has more than what is read."""
        return len(self._session.partitions) > len(self._read)

    def wait(self, operation: DelayedOperation, watch: Watch) -> None:
        """The fetch waits as `operation`: what wakes from now on has `watch` check it, if it still is the newest."""
        with self._session.lock:
            if self._session.epoch == self._next_epoch:
                self._standby.wait(operation, watch)

    def let_rest(self, key: PartitionKey, slot: object) -> None:
        """`is_known` of this partition was true: it need not be looked at again before something happens to it."""
        cached = self._session.partitions.get(self._session.identity(key))
        if cached is not None and isinstance(slot, Partition):
            self._standby.let_rest(cached, slot, self._replica_id)

    def sweep(self, slots: Mapping[TopicPartition, object], note: Callable[[str, int], None]) -> None:
        """Now and then: wake what should not rest, and `note` the reads that were spared, by topic."""
        if self._standby.is_due_at(self._standby.fetched_ms):
            with self._session.lock:
                cached = list(self._session.partitions.values())
            self._standby.sweep(cached, slots, self._replica_id, note)


class FetchManager:
    """Decides what kind of fetch a request is."""

    def __init__(self, cache: FetchSessionCache) -> None:
        self._cache = cache

    def size_of(self, session_id: int) -> int:
        """Partitions of a session that its fetches look at, 0 of one that there is not."""
        session = self._cache.get(session_id)
        if session is None:
            return 0
        standby = session.standby
        if standby is None or standby.is_due_at(self._cache.wall_ms()):
            return session.cached_size
        return len(standby.active)

    def holds_only(self, session_id: int, key: PartitionKey) -> bool:
        """Whether the session is a consumer's and has this partition and no other."""
        session = self._cache.get(session_id)
        if session is None or session.privileged:
            return False
        with session.lock:
            cached = session.partitions.get(session.identity(key))
            return cached is not None and cached.key == key and len(session.partitions) == 1

    def context(
        self,
        version: int,
        session_id: int,
        epoch: int,
        privileged: bool,
        wanted: Sequence[Wanted],
        forgotten: Sequence[PartitionKey],
        resolve: Callable[[bytes], str | None],
        replica_id: int = CONSUMER_REPLICA_ID,
        replica_epoch: int = -1,
    ) -> FetchContext:
        """The context of a request; `resolve` finds the name of a topic id that was unknown earlier.

        `privileged` are the brokers of the cluster: their sessions take the room of others, and partitions of these
        rest.
        """
        cache = self._cache
        if epoch in (INITIAL_EPOCH, FINAL_EPOCH):
            if session_id != INVALID_SESSION_ID:
                cache.remove(session_id)
            if epoch == FINAL_EPOCH:
                return SessionlessContext(wanted)
            return FullContext(wanted, cache, privileged, version >= 13)
        session = cache.get(session_id)
        if session is None:
            return SessionErrorContext(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
        with session.lock:
            if session.epoch != epoch:
                return SessionErrorContext(ErrorCode.INVALID_FETCH_SESSION_EPOCH)
            if session.uses_topic_ids != (version >= 13):
                return SessionErrorContext(ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR)
            session.apply(wanted, forgotten)
            empty = not session.partitions
            standby = session.standby if privileged else None
            context: IncrementalContext
            if standby is None:
                context = IncrementalContext(session, epoch)
            else:
                is_new = standby.begin(cache.wall_ms(), replica_epoch)
                read = dict.fromkeys(session.partitions.values() if is_new else standby.members())
                context = FollowerContext(session, standby, epoch, read, replica_id)
            session.epoch = context._next_epoch
            for cached in context.cached:
                if cached.entry is None and cached.key.topic_id != ZERO_UUID:
                    _resolve_name(cached, resolve)
        if empty:
            cache.remove(session_id)
            return SessionlessContext(())
        cache.touch(session)
        return context


def _resolve_name(cached: CachedPartition, resolve: Callable[[bytes], str | None]) -> None:
    name = resolve(cached.key.topic_id)
    if name is not None:
        cached.key = cached.key._replace(topic=name)
        cached.entry = TopicPartition(name, cached.key.partition), cached.wanted
