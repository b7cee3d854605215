"""A fetch that waits for downloads from the remote store, and for its local partitions as any fetch does."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.broker.replication._replica.remote_tier import AwaitedRead
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.broker.replication.waiting.delayed_fetch import DelayedFetch, FetchCallback, Reads, Standby

MAX_DOWNLOADS: Final = 16
"""Partitions that one fetch downloads at a time, so that it cannot fill the readers' queue by itself."""


def choose_downloads(params: FetchParams, results: Sequence[LogReadResult]) -> list[AwaitedRead]:
    """The first awaited reads that the response has room for.

    The others get their turn, because a partition that returns records moves to the end of its session. One that
    fails does not move, so it takes no turn away.
    """
    chosen, count, room = [], 0, max(params.max_bytes, 1)
    for result in results:
        if room <= 0 or count == MAX_DOWNLOADS:
            break
        room -= result.size
        if type(result) is AwaitedRead:
            chosen.append(result)
            if not result.error:
                count += 1
                room -= result.max_bytes
    return chosen


class DelayedRemoteFetch(DelayedFetch):
    """Also completes when one of the `awaited` reads can be served.

    A failed download does not end the wait, or the client would ask again at once.
    """

    def __init__(
        self,
        params: FetchParams,
        entries: Sequence[FetchEntry],
        results: Sequence[LogReadResult],
        awaited: Sequence[AwaitedRead],
        replicas: Reads,
        callback: FetchCallback,
        wait_ms: int,
        standby: Standby | None = None,
    ) -> None:
        positions = [result.fetch_offset_metadata for result in results]
        super().__init__(params, entries, positions, replicas, callback, standby, results)
        self.delay_ms = wait_ms
        self._awaited = awaited

    def try_complete(self) -> bool:
        if any([read.request() for read in self._awaited]):  # noqa: C419  (every one starts its next download)
            return self.force_complete()
        return super().try_complete()
