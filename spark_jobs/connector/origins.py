"""Keeps the origins of a query's topics, and reports the topics that a switch to another cluster has closed."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable

from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import Closed, Origin
from odradek.spark_jobs.connector.copies import CopyMetadata, warn_once
from odradek.timer.clock import Clock

CLOSED_PATIENCE_MS = 5 * 60_000
"""A switch can be given up, which opens the topic again."""
_LOOKUP_MS = 60_000


class Origins:
    """The origins as they were last looked up. A query does not depend on that lookup, which needs ZooKeeper."""

    def __init__(self, metadata: CopyMetadata, clock: Clock) -> None:
        self._metadata = metadata
        self._clock = clock
        self.known: dict[str, Origin] = {}
        self._seen: set[bytes] = set()
        self._due_ms = self._found_ms = 0
        self._closed_ms: dict[str, int] = {}

    def refresh(self, topics: Iterable[str], *, is_idle: bool = False) -> dict[str, Origin]:
        """Look up the origins if a topic is new, or now and then if one is idle. Returns those of the new topics.

        A topic counts as new until it is no longer being filled.
        """
        ids, now_ms = self._metadata.topic_ids(topics), self._clock.wall_ms()
        new = {topic for topic, each in ids.items() if each not in self._seen}
        if not new and not (is_idle and now_ms >= self._due_ms):
            return {}
        self._due_ms = now_ms + _LOOKUP_MS
        with contextlib.suppress(ApiError, OSError):
            self.known, self._found_ms = self._metadata.origins(ids), now_ms
        self._seen = {each for topic, each in ids.items() if not (topic in self.known and self.known[topic].is_filling)}
        self._closed_ms = {
            topic: origin.since_ms or self._closed_ms.get(topic, now_ms)
            for topic, origin in self.known.items()
            if isinstance(origin, Closed)
        }
        return {topic: origin for topic, origin in self.known.items() if topic in new}

    def report_closed(self, finished: Collection[str] = (), fail: Callable[[str], None] = warn_once) -> None:
        """Warn of each closed topic. Call `fail` instead if it is `finished`, and has been closed for long."""
        for topic, since_ms in sorted(self._closed_ms.items()):
            is_final = topic in finished and self._found_ms - since_ms >= CLOSED_PATIENCE_MS
            (fail if is_final else warn_once)(
                f"topic {topic} was closed by a switch to another cluster, so this query misses its new records; start "
                "the query with the brokers of the cluster that serves the topic now"
            )
