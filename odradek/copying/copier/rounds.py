"""The copier. Each round brings a target up to the ends that its source has when the round begins.

It stores nothing itself, so after any interruption it goes on from the target's tails.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing as closed
from dataclasses import dataclass
from typing import NamedTuple

from odradek.copying.copier.reading_back import has_deleted_keys, is_same_batch, last_batches
from odradek.copying.copier.sides import (
    BatchMark,
    Committed,
    Piece,
    Source,
    SourceTopic,
    Staleness,
    Tail,
    Target,
    TopicFailure,
)
from odradek.copying.offsets import partitions_of
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import Clock
from odradek.timer.throttler import Throttler

_PASSES = 4
"""How often a round looks at a topic whose start moves past the copier, or that has to be taken afresh."""
_CURE = "delete the topic on the target to copy it afresh"
_MISSED = Staleness("may have lost a tombstone to compaction since it was last copied")
_TOO_FAST = "the source deletes its records or tombstones faster than they are copied; raise its retention"


class CopyProgress(NamedTuple):
    copied_bytes: int
    """Since the copier was made."""
    read_offsets: int
    """Likewise."""
    lag: int


@dataclass(slots=True)
class _Cursor:
    """One partition. The target has `start` up to `end`, and the source has been read up to `position`."""

    start: int
    end: int
    position: int
    last: BatchMark | None
    checked_end: int
    complete_ms: int
    missed_below: int
    """The source's end when a round found records in the copy. It may have missed tombstones below that."""
    unwatched_below: int
    """The source's end when this copier took up the copy. Tombstones below that may have had a shorter life."""

    @property
    def is_empty(self) -> bool:
        return self.start == self.end

    @property
    def reached(self) -> int:
        return max(self.position, self.checked_end)


class Copier:
    """Copies the topics `names`. Those that fail move from `topics` to `failures`, with their reasons.

    `bytes_per_second` is 0 for no limit. `warn` is told why a partition is taken afresh. With `mark`, a copy that may
    lack tombstones is not taken afresh: `mark` stores whether it may, and returns whether that has changed. `cure`
    is the advice for a copy that the source does not continue, with `{}` for its name.
    """

    def __init__(
        self,
        source: Source,
        target: Target,
        clock: Clock,
        names: Iterable[str],
        *,
        bytes_per_second: int = 0,
        on_progress: Callable[[CopyProgress], None] = lambda progress: None,
        warn: Callable[[str], None] = lambda text: None,
        mark: Callable[[SourceTopic, bool], bool] | None = None,
        cure: str | None = None,
    ) -> None:
        self._source = source
        self._target = target
        self._clock = clock
        self._names = sorted(set(names))
        self._throttle = Throttler(bytes_per_second, clock)
        self._on_progress = on_progress
        self._warn = warn
        self._mark = mark
        self._cure = cure or _CURE
        self._cursors: dict[TopicPartition, _Cursor] = {}
        self._stale: dict[str, dict[int, Staleness]] = {}
        """By topic, the partitions that are to be taken afresh, and why."""
        self._dropped: set[str] = set()
        """The topics that have failed or are stale."""
        self._doubted: dict[str, set[TopicPartition]] = {}
        """By topic, the partitions whose keys are to be compared with the source's."""
        self._marked: set[str] = set()
        """The topics that are marked only until that comparison."""
        self._copied_bytes = self._read_offsets = 0
        self.topics: dict[str, SourceTopic] = {}
        self.failures: dict[str, str] = {}

    @property
    def ends(self) -> dict[TopicPartition, int]:
        """The target's ends. They are durable between rounds."""
        return {partition: cursor.end for partition, cursor in self._cursors.items()}

    @property
    def positions(self) -> dict[TopicPartition, int]:
        """The offsets below which the target has all committed records of the source. They are durable between
        rounds, and another thread may read them at any time."""
        return {partition: cursor.position for partition, cursor in self._cursors.copy().items()}

    def checked_ends(self, name: str) -> tuple[int, ...]:
        """Return a topic's `Filling.checked_ends`. They are valid between rounds."""
        found = tuple(it.position if it.position > it.end else 0 for _, it, _, _ in self._partitions([name]))
        return found if any(found) else ()

    def lag(self) -> int:
        """How many offsets are left to read, up to the source's ends in `topics`."""
        return sum(map(len, self._unread(self.topics).values()))

    def select(self, names: Collection[str]) -> None:
        """Copy these topics from the next round on, and no others."""
        self._names = sorted(names)
        self.failures = {name: reason for name, reason in self.failures.items() if name in names}
        for name in self.topics.keys() - set(names):
            self._forget(name)

    def retry(self) -> None:
        """Take up the failed topics again in the next round."""
        self.failures.clear()

    def fail(self, failures: Iterable[TopicFailure]) -> None:
        """Stop copying these topics."""
        for name, reason in failures:
            self.failures.setdefault(name, reason)
            self._forget(name)

    def _forget(self, name: str) -> None:
        self._dropped.add(name)
        self._stale.pop(name, None)
        if topic := self.topics.pop(name, None):
            for number in range(len(topic.ends)):
                self._cursors.pop(TopicPartition(name, number), None)

    def catch_up(self, closing: bool = False) -> None:
        """Run one round. With `closing`, the target also gets the offsets after the last records, such as markers'.

        Without it they wait for the next records, so that few empty batches are written.
        """
        names: Collection[str] = self._names
        began_ms, earlier = self._clock.wall_ms(), {each for each, it in self._cursors.items() if not it.is_empty}
        for _ in range(_PASSES):
            self._align([name for name in names if name not in self.failures])
            for partition, cursor, _, end in self._partitions(names):
                if partition in earlier and not cursor.is_empty:  # the last round may have taken long
                    cursor.missed_below = end
            self._copy(self._unread(names))
            if closing:
                self._close_gaps()
            self.fail(self._target.flush())
            self._compare_keys()
            names = {*self._stale, *(each.topic for each in self._unread(names))}
            if not names:
                for cursor in self._cursors.values():
                    cursor.complete_ms = began_ms
                return
        self.fail([TopicFailure(name, _TOO_FAST) for name in names])

    def _align(self, names: Sequence[str]) -> None:
        """Describe the topics, and make sure that the source continues each partition of the target."""
        resumed = self._prepare(unprepared := self._describe(names))
        # Another command may have copied newer records since the source was described.
        found = self._partitions([each.name for each in unprepared])
        resumed += self._prepare(self._describe(sorted({it.topic for it, at, _, end in found if end < at.reached})))
        self._check_bounds(names)
        self._compare(resumed)
        self._start_afresh()
        self._move_starts(names)

    def _describe(self, names: Sequence[str]) -> list[SourceTopic]:
        """Update `topics`. Returns those that are new, or have new partitions."""
        unprepared = []
        for topic in self._source.describe(names) if names else ():
            if isinstance(topic, TopicFailure):
                self.fail([topic])
            elif (known := self.topics.get(topic.name)) and known.topic_id != topic.topic_id:
                self.fail([TopicFailure(topic.name, "it was deleted and created again at the source")])
            elif not known or len(topic.ends) >= len(known.ends):  # a broker may not know new partitions yet
                self.topics[topic.name] = topic
                unprepared += [] if known and len(known.ends) == len(topic.ends) else [topic]
        return unprepared

    def _prepare(self, topics: Sequence[SourceTopic]) -> list[TopicPartition]:
        """Take the target's tails. Returns the partitions that have records which this copier has not written."""
        resumed = []
        for name, tails in (self._target.prepare(topics) if topics else {}).items():
            if isinstance(tails, TopicFailure):
                self.fail([tails])
                continue
            for number, (tail, end) in enumerate(zip(tails, self.topics[name].ends, strict=False)):
                partition = TopicPartition(name, number)
                known = self._cursors.get(partition)
                if known is None or known.end != tail.end or tail.start == tail.end:
                    self._cursors[partition] = _cursor_at(tail, end)
                    resumed += [] if tail.last is None else [partition]
        return resumed

    def _check_bounds(self, names: Collection[str]) -> None:
        for partition, cursor, start, end in self._partitions(names):
            if end < (reached := cursor.reached):
                problem = f"was truncated at the source: it ends at {end}, and the copy at {reached}"
                self._break(partition, Staleness(problem, is_rewritten=True))
            elif start < cursor.start and self.topics[partition.topic].topic_id == ZERO_UUID:
                self._break(partition, Staleness("begins earlier at the source than before", is_rewritten=True))
            elif start > reached and not cursor.is_empty:
                problem = f"lost the offsets {reached} to {start - 1} at the source before they were copied"
                if self._target.keeps_earlier_copies:
                    self._outdate(partition, Staleness(problem))
                else:  # it follows the source's start, and so has nothing that could stay
                    self._warn(f"{partition} {problem}")

    def _compare(self, partitions: Iterable[TopicPartition]) -> None:
        """Check that the source still has the last batch of each, unless it has deleted those offsets."""
        marks = {
            each: mark
            for each in partitions
            if each.topic in self.topics
            and each.partition not in self._stale.get(each.topic, ())
            and (mark := self._cursors[each].last)
            and mark.base_offset >= self.topics[each.topic].starts[each.partition]
        }
        ranges = {each: range(mark.base_offset, mark.end) for each, mark in marks.items()}
        found, failures = last_batches(self._source, ranges)
        self.fail(failures)
        for partition, mark in found.items():
            topic = self.topics.get(partition.topic)
            if topic and not is_same_batch(marks[partition], mark, topic.is_compacted):
                problem = f"has other records at offset {marks[partition].base_offset} at the source than in the copy"
                self._break(partition, Staleness(problem, is_rewritten=True))

    def _compare_keys(self) -> None:
        """Find out whether the doubted partitions have missed a tombstone."""
        doubted, marked, self._doubted, self._marked = self._doubted, self._marked, {}, set()
        for name in sorted(doubted.keys() & self.topics.keys() - self._stale.keys()):
            has_missed = any(map(self._has_missed_a_tombstone, sorted(doubted[name])))
            if self._mark and (has_missed or name in marked):
                self._mark(self.topics[name], has_missed)
            elif has_missed:
                for each in doubted[name]:  # all at once, or each would cost a pass
                    self._outdate(each, _MISSED)

    def _has_missed_a_tombstone(self, partition: TopicPartition) -> bool:
        copied = range(self._cursors[partition].start, self._cursors[partition].end)
        verdict = has_deleted_keys(self._source, self._target.as_source(), partition, copied, self._throttle)
        return self._is_late(partition) if verdict is None else verdict

    def _break(self, partition: TopicPartition, staleness: Staleness) -> None:
        """The source does not continue the copy."""
        if self._target.keeps_earlier_copies:
            topic = self.topics[partition.topic]
            is_another = staleness.is_rewritten and topic.topic_id == ZERO_UUID  # it may have been created again
            for each in partitions_of(topic.name, len(topic.ends)) if is_another else [partition]:
                self._outdate(each, staleness)
        else:
            cure = self._cure.format(partition.topic)
            self.fail([TopicFailure(partition.topic, f"{partition} {staleness.problem}; {cure}")])

    def _outdate(self, partition: TopicPartition, staleness: Staleness) -> None:
        self._stale.setdefault(partition.topic, {})[partition.partition] = staleness
        self._dropped.add(partition.topic)

    def _start_afresh(self) -> None:
        stale, self._stale, self._dropped = self._stale, {}, set(self.failures)
        for name, partitions in stale.items():
            first, *others = sorted(partitions)
            more = f", as are {len(others)} more of its topic" if others else ""
            self._warn(f"{name}-{first} {partitions[first].problem}; it is copied afresh{more}")
            self._target.discard(self.topics[name], partitions)
        self._prepare([self.topics[name] for name in stale])

    def _move_starts(self, names: Collection[str]) -> None:
        """Follow the source's deletions: first within each copy, and then beyond those that are empty."""
        for is_beyond in (False, True):
            starts = {
                partition: offset
                for partition, cursor, start, _ in self._partitions(names)
                if (offset := start if is_beyond else min(start, cursor.end)) > cursor.start
            }
            for partition, start in starts.items():
                cursor = self._cursors[partition]
                cursor.start, cursor.end, cursor.position = start, max(start, cursor.end), max(start, cursor.position)
            if starts:
                self.fail(self._target.move_starts(starts))

    def _copy(self, ranges: Mapping[TopicPartition, range]) -> None:
        lag = self.lag()
        with closed(self._source.read(ranges, self._dropped)) as reads:
            for results in reads:
                before = self._read_offsets
                pieces = [piece for each in self._without_failures(results) if (piece := self._advance(each))]
                if pieces:
                    self.fail(self._target.write(pieces))
                size = sum(len(each.data) for each in pieces)
                self._copied_bytes += size
                lag -= self._read_offsets - before
                self._on_progress(CopyProgress(self._copied_bytes, self._read_offsets, lag))
                self._throttle(size)

    def _advance(self, found: Committed) -> Piece | None:
        partition, cursor = found.partition, self._cursors[found.partition]
        if partition.topic in self._dropped:
            return None
        if found.is_cleaned and not cursor.is_empty and not self._trusts_tombstones(partition):
            return None
        self._read_offsets += found.position - cursor.position
        cursor.position = found.position
        if found.last is None:
            return None
        if found.base_offset > cursor.end:
            found.data[:0] = gap_batch(cursor.end, found.base_offset)
        piece = Piece(partition, cursor.end, found.last.end, found.data, found.last)
        cursor.end, cursor.last = piece.end, found.last
        return piece

    def _trusts_tombstones(self, partition: TopicPartition) -> bool:
        """Decide about a copy whose source is compacted where it is read on. False if it is to be taken afresh.

        | The copy's earlier records are from | The tombstones are older than their lifetime | They are not |
        |---|---|---|
        | An earlier round | Afresh | Trusted |
        | An earlier copier, when the lifetime may have been shorter | Afresh | The keys are compared |
        | This round | The keys are compared | Trusted |

        With `mark`, the copy is marked instead of taken afresh, and stays so unless its keys pass the comparison.
        """
        cursor, topic = self._cursors[partition], self.topics[partition.topic]
        is_late = self._is_late(partition)
        if cursor.position < cursor.missed_below and (is_late or cursor.complete_ms < topic.retaken_ms):
            if self._mark is None:
                for each, other, _, _ in self._partitions([topic.name]):
                    if other.position < other.missed_below:  # all at once, or each would cost a pass
                        self._outdate(each, _MISSED)
                return False
            if partition not in self._doubted.get(topic.name, ()) and self._mark(topic, True):
                self._marked.add(topic.name)
        if is_late or (topic.tombstone_ms is not None and cursor.position < cursor.unwatched_below):
            self._doubted.setdefault(topic.name, set()).add(partition)
        return True

    def _is_late(self, partition: TopicPartition) -> bool:
        """Whether a tombstone's lifetime has passed since the copy lacked nothing."""
        lifetime_ms = self.topics[partition.topic].tombstone_ms
        return lifetime_ms is not None and self._clock.wall_ms() - self._cursors[partition].complete_ms >= lifetime_ms

    def _close_gaps(self) -> None:
        pieces = []
        for partition, cursor, _, end in self._partitions(self.topics):
            if cursor.end < end <= cursor.position and partition.topic not in self._dropped:
                pieces.append(Piece(partition, cursor.end, end, bytearray(gap_batch(cursor.end, end))))
                cursor.end = end
        if pieces:
            self.fail(self._target.write(pieces))

    def _unread(self, names: Collection[str]) -> dict[TopicPartition, range]:
        return {each: range(it.position, end) for each, it, _, end in self._partitions(names) if it.position < end}

    def _partitions(self, names: Collection[str]) -> Iterator[tuple[TopicPartition, _Cursor, int, int]]:
        """Each partition of the topics that have not failed, with its start and its end at the source."""
        for name in sorted(names):
            topic = self.topics.get(name)
            for number, (start, end) in enumerate(zip(topic.starts, topic.ends, strict=True) if topic else ()):
                if cursor := self._cursors.get(partition := TopicPartition(name, number)):
                    yield partition, cursor, start, end

    def _without_failures(self, results: Sequence[Committed | TopicFailure]) -> list[Committed]:
        self.fail([each for each in results if isinstance(each, TopicFailure)])
        return [each for each in results if isinstance(each, Committed) and each.partition in self._cursors]


def _cursor_at(tail: Tail, source_end: int) -> _Cursor:
    below = source_end if tail.start < tail.end else 0
    return _Cursor(tail.start, tail.end, tail.end, tail.last, tail.checked_end, tail.complete_ms, below, below)
