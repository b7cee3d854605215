"""Keeps the origins of a query's topics, and reports the topics that a switch to another cluster has closed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import Closed, Origin
from odradek.spark_jobs.connector.copies import CopyMetadata, warn_once
from odradek.timer.clock import Clock

CLOSED_PATIENCE_MS = 5 * 60_000
"""A switch can be given up, which opens the topic again."""
_LOOKUP_MS, _RETRY_MS = 60_000, 10 * 60_000


class Origins:
    """The origins as they were last looked up. A query does not depend on that lookup, which needs ZooKeeper."""

    def __init__(self, metadata: CopyMetadata, clock: Clock) -> None:
        self._metadata = metadata
        self._clock = clock
        self.known: dict[str, Origin] = {}
        self._seen: set[bytes] = set()
        self._retry_ms = self._found_ms = 0
        self._closed_ms: dict[str, int] = {}

    def refresh(self, topics: Iterable[str], *, is_idle: bool = False) -> dict[str, Origin]:
        """Look up the origins if a topic is new, or now and then if one is idle or being filled.

        Returns those of the topics that were new or being filled.
        """
        ids, now_ms = self._metadata.topic_ids(topics), self._clock.wall_ms()
        new = {topic for topic, each in ids.items() if each not in self._seen}
        filling = {topic for topic, origin in self.known.items() if origin.is_filling}
        if now_ms < self._retry_ms or not (new or ((is_idle or filling) and now_ms >= self._found_ms + _LOOKUP_MS)):
            return {}
        try:
            self.known = self._metadata.origins(ids, is_optional=True)
        except (ApiError, OSError):
            self._retry_ms = now_ms + _RETRY_MS
            return {}
        self._seen, self._found_ms = set(ids.values()), now_ms
        self._closed_ms = {
            topic: origin.since_ms or self._closed_ms.get(topic, now_ms)
            for topic, origin in self.known.items()
            if isinstance(origin, Closed)
        }
        return {topic: origin for topic, origin in self.known.items() if topic in new or topic in filling}

    def report_closed(self, finished: Collection[str] = (), fail: Callable[[str], None] = warn_once) -> None:
        """Warn of each closed topic. Call `fail` instead if it is `finished`, and has been closed for long."""
        for topic, since_ms in sorted(self._closed_ms.items()):
            is_final = topic in finished and self._found_ms - since_ms >= CLOSED_PATIENCE_MS
            (fail if is_final else warn_once)(
                f"topic {topic} was closed by a switch to another cluster, so this query misses its new records; start "
                "the query with the brokers of the cluster that serves the topic now"
            )
