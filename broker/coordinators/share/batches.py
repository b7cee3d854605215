"""Merges state batches.

Where batches overlap, the higher delivery count wins, and then the higher state, as in Kafka. The result therefore
does not depend on the order of writes, and a repeated or late write cannot undo a later one.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter

from odradek.broker.coordinators.share.persister import StateBatch

_FIRST = attrgetter("first_offset")
_LAST = attrgetter("last_offset")
_RANK = attrgetter("delivery_count", "state")


def merge(stored: Sequence[StateBatch], changes: Iterable[StateBatch], start_offset: int) -> list[StateBatch]:
    """Apply changes, in any order, to the result of an earlier merge.

    The result is sorted and disjoint, has nothing below the start offset, and has no equal adjacent batches.
    """
    merged = list(stored[bisect_left(stored, start_offset, key=_LAST) :])
    if merged and merged[0].first_offset < start_offset:
        merged[0] = merged[0]._replace(first_offset=start_offset)
    for change in changes:
        first = max(change.first_offset, start_offset)
        if first > change.last_offset:
            continue
        low = bisect_left(merged, first - 1, key=_LAST)
        high = bisect_right(merged, change.last_offset + 1, key=_FIRST)
        merged[low:high] = _joined(_pieces(merged[low:high], first, change))
    return merged


def _pieces(touched: Iterable[StateBatch], first: int, change: StateBatch) -> Iterator[tuple[int, int, StateBatch]]:
    """Consecutive ranges, some of them empty, each with the batch that wins there. The change applies from `first`."""
    position, last = first, change.last_offset
    for old in touched:
        yield old.first_offset, min(old.last_offset, first - 1), old
        yield position, old.first_offset - 1, change
        yield max(old.first_offset, first), min(old.last_offset, last), max(old, change, key=_RANK)
        yield max(old.first_offset, last + 1), old.last_offset, old
        position = old.last_offset + 1
    yield position, last, change


def _joined(pieces: Iterable[tuple[int, int, StateBatch]]) -> list[StateBatch]:
    joined: list[StateBatch] = []
    for first, last, winner in pieces:
        if first > last:
            continue
        if joined and _RANK(joined[-1]) == _RANK(winner):
            first = joined.pop().first_offset
        joined.append(StateBatch(first, last, winner.state, winner.delivery_count))
    return joined
