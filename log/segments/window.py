"""Caches how far a leader can append to a segment without asking whether it must roll.

Whoever changes something that a window rests on sets the segment's `window` to `CLOSED`.
"""

from __future__ import annotations

from typing import Final, Protocol

from odradek.log.config import LogConfig

Window = tuple[int | None, int, int, int]
"""A leader epoch, and the size, timestamp and offset up to which its appends need nothing but the write."""
CLOSED: Final[Window] = None, -1, -2, -1


class Rolling(Protocol):
    """What the `should_roll` of a `LogSegment` rests on."""

    config: LogConfig

    @property
    def size(self) -> int: ...

    @property
    def last_indexable_offset(self) -> int: ...

    def load_first_batch_timestamp(self) -> int: ...

    def max_age_ms(self) -> int: ...

    def free_entries(self) -> int: ...


def window_of(segment: Rolling, leader_epoch: int) -> Window:
    """Work out how far `should_roll` stays false. The window is closed where each batch needs a look.

    That is in an empty segment, whose age counts from the timestamp of its first write; in one that ages by the
    clock; and where batches do not share writes.
    """
    config, first = segment.config, segment.load_first_batch_timestamp()
    if first < 0 or not config.is_served_together:
        return CLOSED
    indexable = segment.size + (segment.free_entries() - 1) * (config.index_interval_bytes + 1)
    size, timestamp = min(config.segment_bytes, indexable), first + segment.max_age_ms()
    return leader_epoch, size, timestamp, segment.last_indexable_offset
