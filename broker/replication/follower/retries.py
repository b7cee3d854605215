"""When a fetcher asks again for a partition whose leader has yet to learn that it leads.

The controller tells the replicas at about the same time, so that error usually lasts for milliseconds. The delay is
half of the time for which it has lasted, up to `replica.fetch.backoff.ms`. No fetch waits beyond the next retry.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable
from typing import Final

from odradek.log.topic_partition import TopicPartition

_SHORTEST_MS: Final = 2


class EarlyRetries:
    """The retries of one fetcher. Only its thread uses `due`, and the rest is used under its lock."""

    def __init__(self, backoff_ms: int) -> None:
        self._backoff_ms = backoff_ms
        self._since_ms: dict[TopicPartition, int] = {}
        self.due: list[int] = []
        """This is a heap of the times at which a round has to begin."""

    def delay_ms(self, tp: TopicPartition, now_ms: int) -> int | None:
        """Returns None once the error has lasted so long that the usual backoff applies."""
        delay_ms = max(_SHORTEST_MS, (now_ms - self._since_ms.setdefault(tp, now_ms)) // 2)
        if delay_ms >= self._backoff_ms:
            return None
        self.come_back(now_ms + delay_ms)
        return delay_ms

    def forget(self, partitions: Iterable[TopicPartition]) -> None:
        for tp in partitions:
            self._since_ms.pop(tp, None)

    def come_back(self, at_ms: int) -> None:
        heapq.heappush(self.due, at_ms)

    def begin_round(self, now_ms: int) -> None:
        while self.due and self.due[0] <= now_ms:
            heapq.heappop(self.due)
