"""Gives consumers without a session, such as librdkafka's, what a session keeps: each partition's last empty read.

Such a consumer names all its partitions in every fetch. Those that it asks for as before get the same object again, for
all connections. That is safe because a result is checked against its log before each use, and after authorization.
"""

from __future__ import annotations

import threading
from collections.abc import Hashable, Sequence
from itertools import compress, count
from operator import itemgetter, not_
from typing import Any, Final

from odradek.broker.fetching import _rows
from odradek.broker.fetching.fetch_contexts import FetchContext
from odradek.broker.fetching.fetch_session import CachedPartition, Outcome
from odradek.broker.replication.results import LogReadResult
from odradek.log.topic_partition import TopicPartition

MIN_PARTITIONS: Final = 4
_MAX_KINDS: Final = 8
"""Consumers with other settings would replace each other's entries, so this many kinds get their own."""
_RESULT: Final = itemgetter(1)


class _Topic:
    """It keeps one row of each partition."""

    def __init__(self) -> None:
        self.by_row: dict[bytes, CachedPartition] = {}
        self._rows: dict[int, bytes] = {}
        self._lock = threading.Lock()

    def keep(self, row: bytes, cached: CachedPartition) -> None:
        with self._lock:
            self.by_row.pop(self._rows.get(cached.key.partition, b""), None)
            self._rows[cached.key.partition], self.by_row[row] = row, cached


_Known = dict[tuple[str | None, bytes], _Topic]
"""By name and id."""
_UNKNOWN: Final = _Topic()


class RepeatedFetches:
    """Only a read of a local log adds an entry, so clients cannot make it grow. Lock-free: any entry is a valid one."""

    def __init__(self) -> None:
        self._layout_version = -1
        self._kinds: dict[Hashable, _Known] = {}

    def context(self, version: int, topics: Sequence[_rows.Rows], isolation: int, layout_version: int) -> FetchContext:
        kinds, kind = self._kinds, (version, isolation, _rows.max_bytes_of(version, topics))
        # Starting over drops the entries of deleted topics, and of consumers that have gone.
        if layout_version != self._layout_version or (kind not in kinds and len(kinds) >= _MAX_KINDS):
            self._layout_version = layout_version
            kinds = self._kinds = {}
        return _RepeatedContext(version, topics, kinds.setdefault(kind, {}))


class _RepeatedContext(FetchContext):
    def __init__(self, version: int, topics: Sequence[_rows.Rows], known: _Known) -> None:
        self._known = known
        self._new_rows: dict[CachedPartition, bytes] = {}
        self.cached = []
        for name, topic_id, block in topics:
            find = known.get((name, topic_id), _UNKNOWN).by_row.get
            if only := find(block):  # splitting a topic with one partition would cost more than decoding it
                self.cached.append(only)
                continue
            rows = _rows.split(version, block)
            found: list[Any] = list(map(find, rows))
            if places := list(compress(count(), map(not_, found))):
                wanted = _rows.decode(version, [(name, topic_id, b"".join(map(rows.__getitem__, places)))])
                for at, (key, data) in zip(places, wanted, strict=True):
                    found[at] = cached = CachedPartition(key, data)
                    self._new_rows[cached] = rows[at]
            self.cached += found

    def news(
        self, read: Sequence[CachedPartition], results: Sequence[tuple[TopicPartition, LogReadResult]]
    ) -> list[Outcome]:
        outcomes = list(zip(read, map(_RESULT, results), strict=True))
        for cached, result in outcomes:
            if cached.earlier is not result and result.basis is not None:
                cached.earlier = result
                if row := self._new_rows.get(cached):
                    topic = cached.key[:2]
                    (self._known.get(topic) or self._known.setdefault(topic, _Topic())).keep(row, cached)
        return outcomes
