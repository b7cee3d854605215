"""Remembers where a segment's latest appends begin, so that a reader at the tail needs no search."""

from __future__ import annotations

from typing import Final

_MOST: Final = 64

RecentPositions = dict[int, int]
"""Positions by the first offset of the append. Written under the log's lock, and looked up by readers in one step."""

NO_POSITIONS: Final[RecentPositions] = {}
"""Shared by all segments without a recent append. It stays empty."""


def with_position(recent: RecentPositions, offset: int, position: int) -> RecentPositions:
    """Add an append to `recent` and return it, or begin a new map if that is empty or full."""
    if not 0 < len(recent) < _MOST:
        return {offset: position}  # the odd reader has to search; evicting one by one would cost every append
    recent[offset] = position
    return recent
