"""The transactions of one log that bound its last stable offset (KIP-98)."""

from __future__ import annotations

from collections import deque


class UnstableTransactions:
    """A log's transactions that are open, or have ended with a marker that is not below the high watermark yet.

    The owner makes one with the log's first transaction: most logs never have any.
    """

    __slots__ = ("_ongoing", "_unreplicated")

    def __init__(self) -> None:
        # Open ones, first offset to producer id, ascending: new ones have higher offsets than all before.
        self._ongoing: dict[int, int] = {}
        # Ended ones as (first offset, marker offset), ascending in both. One that lies within another bounds nothing.
        self._unreplicated: deque[tuple[int, int]] = deque()

    def __bool__(self) -> bool:
        return bool(self._ongoing or self._unreplicated)

    @property
    def has_unreplicated(self) -> bool:
        """Whether one has ended and is not below the high watermark yet."""
        return bool(self._unreplicated)

    @property
    def first_offset(self) -> int | None:
        """Where the oldest one begins."""
        ongoing = next(iter(self._ongoing), None)
        unreplicated = self._unreplicated[0][0] if self._unreplicated else None
        if ongoing is None:
            return unreplicated
        return ongoing if unreplicated is None else min(ongoing, unreplicated)

    @property
    def oldest_producer(self) -> int | None:
        """The producer id of the oldest open transaction."""
        return next(iter(self._ongoing.values()), None)

    def first_offset_of_others(self, producer_id: int) -> int | None:
        """Where the oldest open one of any other producer begins."""
        for first, owner in self._ongoing.items():
            if owner != producer_id:
                return first
        return None

    def begin(self, first_offset: int, producer_id: int) -> None:
        last = next(reversed(self._ongoing), -1)
        self._ongoing[first_offset] = producer_id
        if first_offset < last:  # as from a snapshot
            self._ongoing = dict(sorted(self._ongoing.items()))

    def end(self, first_offset: int, marker_offset: int) -> bool:
        """End a transaction whose marker has been written after all earlier ones. False if none is open from there."""
        if self._ongoing.pop(first_offset, None) is None:
            return False
        ended = self._unreplicated
        while ended and ended[-1][0] > first_offset:
            ended.pop()
        ended.append((first_offset, marker_offset))
        return True

    def remove_unreplicated(self, offset: int) -> None:
        """Forget the transactions that have ended with a marker below `offset`, which are stable now."""
        while self._unreplicated and self._unreplicated[0][1] < offset:
            self._unreplicated.popleft()
