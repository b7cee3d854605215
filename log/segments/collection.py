"""The segments of a log, ordered by base offset.

Readers take a snapshot and need no lock; a change (under the log's lock) builds new tuples. A lookup costs one binary
search, and an append none: the active segment is at hand.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from operator import attrgetter

from odradek.log.errors import LogError
from odradek.log.segments.segment import LogSegment
from odradek.log.segments.txn_index import TransactionIndex

_NONE: tuple[tuple[int, ...], tuple[LogSegment, ...]] = ((), ())
_UNCOUNTED = (_NONE[0], 0)


class LogSegments:
    """An ordered map from base offset to segment."""

    __slots__ = ("_aborting", "_active", "_sealed", "_state")

    def __init__(self) -> None:
        # Base offsets and segments, replaced together, so reading them is lock-free.
        self._state = _NONE
        self._active: LogSegment | None = None
        self._sealed = _UNCOUNTED
        """Of which segments (their base offsets) all but the last, which grow no more, have so many bytes."""
        self._aborting: tuple[object, object, list[LogSegment]] | None = None
        """Of which segments, at which revision of the transaction indexes, these may have aborted transactions."""

    def add(self, segment: LogSegment) -> LogSegment | None:
        """Insert `segment`; returns the one with the same base offset that it replaces."""
        bases, segments = self._state
        at = bisect_left(bases, segment.base_offset)
        replaced = segments[at] if at < len(bases) and bases[at] == segment.base_offset else None
        after = at if replaced is None else at + 1
        self._publish((*bases[:at], segment.base_offset, *bases[after:]), (*segments[:at], segment, *segments[after:]))
        return replaced

    def remove(self, base_offset: int) -> LogSegment | None:
        """Take the segment out of the map; its files stay."""
        bases, segments = self._state
        at = bisect_left(bases, base_offset)
        if at == len(bases) or bases[at] != base_offset:
            return None
        self._publish(bases[:at] + bases[at + 1 :], segments[:at] + segments[at + 1 :])
        return segments[at]

    def remove_below(self, base_offset: int) -> None:
        """Take all segments with a lower base offset out of the map; their files stay."""
        bases, segments = self._state
        at = bisect_left(bases, base_offset)
        self._publish(bases[at:], segments[at:])

    def replace_all(self, segment: LogSegment) -> None:
        """Make `segment` the only one, in one step; the files of the others stay."""
        self._publish((segment.base_offset,), (segment,))

    def clear(self) -> None:
        self._publish((), ())

    def _publish(self, bases: tuple[int, ...], segments: tuple[LogSegment, ...]) -> None:
        self._state, self._aborting = (bases, segments), None
        self._active = segments[-1] if segments else None

    # ---- lookups

    @property
    def active(self) -> LogSegment:
        """The last segment, which takes appends. Raises `LogError` if there is none."""
        active = self._active
        if active is None:
            raise LogError("the log has no segment")
        return active

    @property
    def first(self) -> LogSegment | None:
        segments = self._state[1]
        return segments[0] if segments else None

    @property
    def first_base_offset(self) -> int | None:
        bases = self._state[0]
        return bases[0] if bases else None

    def get(self, base_offset: int) -> LogSegment | None:
        found = self.floor(base_offset)
        return found if found is not None and found.base_offset == base_offset else None

    def floor(self, offset: int) -> LogSegment | None:
        """The segment with the greatest base offset <= `offset`."""
        active = self._active
        if active is not None and offset >= active.base_offset:
            return active
        bases, segments = self._state
        at = bisect_right(bases, offset)
        return segments[at - 1] if at else None

    def lower(self, offset: int) -> LogSegment | None:
        """The segment with the greatest base offset < `offset`."""
        return self.floor(offset - 1)

    def higher(self, offset: int) -> LogSegment | None:
        """The segment with the smallest base offset > `offset`."""
        bases, segments = self._state
        at = bisect_right(bases, offset)
        return segments[at] if at < len(bases) else None

    def higher_with_aborts(self, offset: int) -> LogSegment | None:
        """As `higher`, but passes over segments that are known to have no aborted transaction."""
        (bases, segments), revision, known = self._state, TransactionIndex.revision, self._aborting
        if not bases or offset >= bases[-1]:
            return None
        if known is None or known[0] is not bases or known[1] is not revision:
            found = [each for each in segments if each.txn_index.may_have_entries]
            known = self._aborting = bases, revision, found
        at = bisect_right(known[2], offset, key=attrgetter("base_offset"))
        return known[2][at] if at < len(known[2]) else None

    def from_floor(self, offset: int) -> list[LogSegment]:
        """The floor segment of `offset` and all later ones; all of them if there is no floor."""
        bases, segments = self._state
        return list(segments[max(0, bisect_right(bases, offset) - 1) :])

    def between(self, start: int, end: int) -> list[LogSegment]:
        """Segments that may hold offsets in [start, end): from the floor of `start` to those with base < `end`."""
        bases, segments = self._state
        return list(segments[max(0, bisect_right(bases, start) - 1) : bisect_left(bases, end)])

    def base_offsets(self) -> list[int]:
        return list(self._state[0])

    @property
    def size_in_bytes(self) -> int:
        bases, segments = self._state
        if len(segments) == 1:  # nothing is sealed: thousands of logs remember nothing
            return segments[0].records.size
        sealed = self._sealed
        if sealed[0] is not bases:
            sealed = self._sealed = (bases, sum(segment.size for segment in segments[:-1]))
        return sealed[1] + segments[-1].records.size if segments else 0

    def __iter__(self) -> Iterator[LogSegment]:
        return iter(self._state[1])

    def __reversed__(self) -> Iterator[LogSegment]:
        return reversed(self._state[1])

    def __len__(self) -> int:
        return len(self._state[0])
