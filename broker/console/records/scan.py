"""Finds the next records of a topic in either direction, merging its partitions by timestamp.

Each partition has a cursor between two offsets. A scan keeps only the best matches so far, and reads a partition for as
long as it may hold a better one. A match that does not make the page moves its cursor back. A page is therefore
exactly the matches between the cursors before and after it, and no record is skipped or repeated.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from odradek.broker.console.records.batch_records import Entry, entries_before, entries_from
from odradek.broker.console.records.budget import HELD_BYTES
from odradek.broker.console.records.responses import PARTITION_BYTES, RESPONSE_BYTES, Response, unreadable
from odradek.client.filters.record_filter import NotSearchable
from odradek.log.errors import LogError
from odradek.log.records.batch import RecordBatch
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock

T = TypeVar("T")
Rank = tuple[int, ...]
"""Timestamp, partition and offset, negated in a backward scan: the lowest comes first. Empty while unknown."""
Fetch = Callable[[Mapping[TopicPartition, int], int], Mapping[TopicPartition, Response]]
"""Takes the offsets, and the bytes for each partition."""

_LEAST_BYTES = 16 * 1024
_MOST_BYTES = RESPONSE_BYTES // 2


@dataclass(slots=True)
class Cursor:
    """The state of a scan in one partition, whose offsets between `position` and `bound` are still to be read."""

    partition: TopicPartition
    position: int
    bound: int
    scanned: int = 0
    unsearched: int = 0
    problem: str | None = None
    rank: Rank = ()
    """No unread record ranks lower."""
    is_visited: bool = False
    width: int = 1
    """How many offsets before the position the next backward fetch starts."""
    is_in_gap: bool = False
    """Whether the last backward fetch found only offsets that compaction has removed."""

    @property
    def has_more(self) -> bool:
        return self.position != self.bound and self.problem is None


class _Match(NamedTuple, Generic[T]):
    rank: Rank
    item: T
    size: int
    cursor: Cursor
    before: tuple[int, int, int]
    """The cursor's position and counts just before the record."""


class Scan(Generic[T]):
    """One search for the next matching records of a topic.

    `select` takes a partition, a record and its transaction's outcome. For a match it returns what to keep and the
    memory that this takes. It may raise `NotSearchable`.
    """

    def __init__(
        self,
        cursors: list[Cursor],
        fetch: Fetch,
        select: Callable[[int, Entry, str | None], tuple[T, int] | None],
        clock: Clock,
        *,
        limit: int,
        is_backward: bool,
    ) -> None:
        self._cursors = cursors
        self._fetch = fetch
        self._select = select
        self._clock = clock
        self._limit = limit
        self._is_backward = is_backward
        self._matches: list[_Match[T]] = []
        self._held_bytes = 0
        self._cutoff: Rank | None = None
        """Set once the page is full: the rank of its last record."""
        self._least_bytes = _LEAST_BYTES
        self._duration_ms = 0
        self._deadline_ms: int | None = None
        self.is_full = False
        """Whether the number or the size of the records ended the page, rather than the time or the topic's end."""
        for cursor in cursors:
            cursor.width = limit // len(cursors) + 2

    def run(self, duration_ms: int) -> list[T]:
        """The matches in the scan's order. The first look at all partitions and the rest get `duration_ms` each."""
        self._duration_ms = duration_ms
        starts = {each.partition: each.position for each in self._cursors}
        while unvisited := [each for each in self._cursors if each.has_more and not each.is_visited]:
            self._round(unvisited)
        self._deadline_ms = None
        while wanted := sorted(filter(self._is_wanted, self._cursors), key=lambda each: each.rank):
            self._round(wanted)
            # A gap takes a few fetches of growing width, and the next scan would start with a narrow one.
            if self._is_late() and not any(each.is_in_gap and self._is_wanted(each) for each in wanted):
                if self._has_advanced(starts):
                    break
                self._deadline_ms = None
        horizon = self._horizon()
        self.is_full = self._cutoff is not None and (horizon is None or self._cutoff <= horizon)
        while horizon is not None and self._matches and self._matches[-1].rank > horizon:
            self._put_back()
        return [each.item for each in self._matches]

    def shorten(self, count: int) -> None:
        """Leave all but the first matches for the next page."""
        while len(self._matches) > count:
            self._put_back()
            self.is_full = True

    def _horizon(self) -> Rank | None:
        """The lowest rank that an unread record can have. Only matches up to it are certain of their place."""
        return min((each.rank for each in self._cursors if each.has_more), default=None)

    def _has_advanced(self, starts: Mapping[TopicPartition, int]) -> bool:
        """Whether a cursor would have moved if the scan ended now. Otherwise the next one would repeat it."""
        horizon, kept = self._horizon(), {each.partition: each.position for each in self._cursors}
        for match in reversed(self._matches):
            if horizon is not None and match.rank > horizon:
                kept[match.cursor.partition] = match.before[0]
        return kept != starts

    def _is_late(self) -> bool:
        """Whether the scan's time is over.

        The time counts from the first call, so that a scan advances however slow the fetch was.
        """
        now = self._clock.monotonic_ms()
        if self._deadline_ms is None:
            self._deadline_ms = now + self._duration_ms
        return now > self._deadline_ms

    def _is_wanted(self, cursor: Cursor) -> bool:
        return cursor.has_more and (self._cutoff is None or cursor.rank <= self._cutoff)

    def _round(self, cursors: list[Cursor]) -> None:
        """Fetch as many of the first partitions as fit into one response, and read them."""
        size = max(self._least_bytes, min(PARTITION_BYTES, RESPONSE_BYTES // len(cursors)))
        cursors = cursors[: RESPONSE_BYTES // size]
        starts = {
            each.partition: max(each.bound, each.position - each.width) if self._is_backward else each.position
            for each in cursors
        }
        found = self._fetch(starts, size)
        is_empty = all(found[tp].next_offset == start for tp, start in starts.items())
        for cursor in filter(self._is_wanted, cursors):
            start, response = starts[cursor.partition], found[cursor.partition]
            if response.next_offset == start and response.problem is None and (is_empty or cursor is cursors[0]):
                # No other partition took its space: compaction has removed the last batches, or the leader is behind.
                if response.end < max(cursor.position, cursor.bound):
                    cursor.problem = "its log has become shorter; try again"
                    continue
                response.next_offset = response.end
            if response.next_offset == start and response.problem is None:
                self._least_bytes = min(_MOST_BYTES, 4 * size)
            elif self._is_backward:
                self._read_backward(cursor, response, start, size)
            else:
                self._read(cursor, response, min(response.next_offset, cursor.bound))

    def _read_backward(self, cursor: Cursor, response: Response, start: int, size: int) -> None:
        """Read a response backwards from a cursor, and adjust how far back the next fetch starts.

        Logs are read forwards, so a response is of use only if it reaches the cursor.
        """
        if response.next_offset < cursor.position:
            cursor.width = max(1, min(cursor.position - response.next_offset, (cursor.position - start) // 2))
            cursor.problem = response.problem
            return
        batches, response.problem = response.batches, None
        while len(batches) > 1 and batches[-2].last_offset >= cursor.position - 1:
            batches.pop()
        used, width = sum(each.size_in_bytes for each in batches), cursor.position - start
        cursor.width = max(1, min(4 * width, width * size // (2 * used + 1)))
        if batches and isinstance(batches[0], RecordBatch):
            start = max(cursor.bound, min(start, batches[0].base_offset))
        is_first_beyond = response.first_batch_end is None or response.first_batch_end >= cursor.position
        rank = cursor.rank
        self._read(cursor, response, start)
        cursor.is_in_gap = is_first_beyond and cursor.position == start and cursor.rank == rank
        if cursor.is_in_gap:
            cursor.width = 4 * width

    def _read(self, cursor: Cursor, response: Response, reached: int) -> None:
        """Move a cursor towards the offset that a response reaches."""
        cursor.is_visited = True
        sign, number = -1 if self._is_backward else 1, cursor.partition.partition
        try:
            for entry, outcome in self._entries(response, cursor.position, reached):
                # A record whose timestamp is out of order stays next to its predecessor.
                cursor.rank = max((sign * entry.timestamp, *cursor.rank[:1])), sign * number, sign * entry.offset
                cursor.position = entry.offset + self._is_backward
                if not self._is_wanted(cursor) or self._is_late():
                    return
                self._examine(cursor, entry, outcome)
                if self._cutoff is not None and cursor.rank > self._cutoff:
                    return
        except LogError as error:
            cursor.problem = unreadable(cursor.position - self._is_backward, error)
        else:
            cursor.position, cursor.problem = reached, response.problem

    def _entries(self, response: Response, position: int, reached: int) -> Iterator[tuple[Entry, str | None]]:
        read = entries_before if self._is_backward else entries_from
        for batch in reversed(response.batches) if self._is_backward else response.batches:
            outcome = response.outcomes.of(batch.last_offset)
            for entry in read(batch, position):
                if entry.offset < reached if self._is_backward else entry.offset >= reached:
                    return
                yield entry, outcome

    def _examine(self, cursor: Cursor, entry: Entry, outcome: str | None) -> None:
        before = cursor.position, cursor.scanned, cursor.unsearched
        cursor.position += -1 if self._is_backward else 1
        try:
            selected = self._select(cursor.partition.partition, entry, outcome)
        except NotSearchable:
            cursor.unsearched += 1
            return
        cursor.scanned += 1
        if selected is None:
            return
        insort(self._matches, _Match(cursor.rank, *selected, cursor, before), key=lambda each: each.rank)
        self._held_bytes += selected[1]
        is_full = len(self._matches) >= self._limit or self._held_bytes > HELD_BYTES
        while len(self._matches) > (1 if self._held_bytes > HELD_BYTES else self._limit):
            self._put_back()
        if is_full:
            self._cutoff = self._matches[-1].rank

    def _put_back(self) -> None:
        match = self._matches.pop()
        self._held_bytes -= match.size
        cursor = match.cursor
        cursor.rank, cursor.problem = match.rank, None
        cursor.position, cursor.scanned, cursor.unsearched = match.before
