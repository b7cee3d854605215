"""Which partitions of a fetch are downloaded from the remote store."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.broker.replication.replica.remote_tier import AwaitedRead
from odradek.broker.replication.results import FetchParams, LogReadResult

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
