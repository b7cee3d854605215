"""Gives consumers without a session, such as librdkafka's, what a session keeps: each partition's last empty read.

Such a consumer names all its partitions in every fetch. Those that it asks for as before get the same object again, for
all connections. That is safe because a result is checked against its log before each use, and after authorization.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from odradek.broker.fetching.fetch_contexts import FetchContext
from odradek.broker.fetching.fetch_session import CachedPartition, Outcome, PartitionKey, Wanted
from odradek.broker.replication.results import LogReadResult
from odradek.log.topic_partition import TopicPartition

MIN_PARTITIONS: Final = 4
_MAX_KINDS: Final = 8
"""Consumers with other settings would replace each other's entries, so this many kinds get their own."""
_RESULT: Final = itemgetter(1)

_Known = dict[PartitionKey, CachedPartition]


class RepeatedFetches:
    """Only a read of a local log adds an entry, so clients cannot make it grow. Lock-free: any entry is a valid one."""

    def __init__(self) -> None:
        self._layout_version = -1
        self._kinds: dict[tuple[int, int], _Known] = {}

    def context(self, wanted: Sequence[Wanted], isolation_level: int, layout_version: int) -> FetchContext:
        kinds, kind = self._kinds, (isolation_level, wanted[0][1].max_bytes)
        # Starting over drops the entries of deleted topics, and of consumers that have gone.
        if layout_version != self._layout_version or (kind not in kinds and len(kinds) >= _MAX_KINDS):
            self._layout_version = layout_version
            kinds = self._kinds = {}
        return _RepeatedContext(wanted, kinds.setdefault(kind, {}))


class _RepeatedContext(FetchContext):
    def __init__(self, wanted: Sequence[Wanted], known: _Known) -> None:
        self._known = known
        self.cached = [
            cached if (cached := known.get(key)) and cached.wanted == data else CachedPartition(key, data)
            for key, data in wanted
        ]

    def news(
        self, read: Sequence[CachedPartition], results: Sequence[tuple[TopicPartition, LogReadResult]]
    ) -> list[Outcome]:
        outcomes = list(zip(read, map(_RESULT, results), strict=True))
        for cached, result in outcomes:
            if cached.earlier is not result and result.basis is not None:
                cached.earlier = result
                self._known[cached.key] = cached
        return outcomes
