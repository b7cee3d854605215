"""Limits a micro-batch by bytes. Brokers tell no sizes of offset ranges, so they are estimated from samples.

A sample has the uncompressed size of a few neighbouring records. The offsets between two samples are assumed to have
records like the larger ones of the two. Such a hole is sampled again until an error in it would matter little.

An empty sample, such as that of a transaction's marker, says nothing about its neighbours. One of them is sampled too.
"""

from __future__ import annotations

import bisect
import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, Protocol

from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.options.read import Partition

USUAL_MAX_BYTES = 1024 * 1024
"""Kafka's default limit for a record."""
_ROUNDS = 48
# A batch is divided into about this many pieces, and each partition's part of it into a number in this range.
_PIECES, _FEWEST_PIECES, _MOST_PIECES = 64, 4, 16


class Sample(NamedTuple):
    """The records from the offset `start` up to `end` have this size."""

    start: int
    end: int
    size: float

    @property
    def density(self) -> float:
        return self.size / (self.end - self.start)


class SampleSource(Protocol):
    """What the limit asks the cluster."""

    def samples(self, starts: Mapping[Partition, int]) -> dict[Partition, list[Sample]]:
        """Return adjacent samples from each of these offsets on. A partition that cannot be read is left out."""


class _Piece(NamedTuple):
    """Offsets with the bytes that are assumed for each. A hole also has the `least` that its neighbours suggest."""

    start: int
    end: int
    density: float
    least: float | None = None


class _Log:
    """What is known of the sizes in one partition. Its samples are sorted, and do not overlap."""

    def __init__(self, turn: int) -> None:
        self.samples: list[Sample] = []
        self.turn = turn
        """Its place in the queue. It goes to the back when it gets a backlog, and after each of its shares."""

    def add(self, sample: Sample) -> None:
        at = bisect.bisect(self.samples, sample)
        end = min(sample.end, self.samples[at].start) if at < len(self.samples) else sample.end
        start = max(sample.start, self.samples[at - 1].end) if at else sample.start
        if start < end:
            self.samples.insert(at, Sample(start, end, sample.density * (end - start)))

    def forget(self, before: int) -> None:
        self.samples = [each for each in self.samples if each.end > before]

    def has(self, offset: int) -> bool:
        return any(each.start <= offset < each.end for each in self.samples)

    def pieces(self, start: int, end: int) -> Iterator[_Piece]:
        """Yield the samples and holes that overlap these offsets. Only the first is cut, at its start."""
        densities = [each.density for each in self.samples if each.size]
        at, passed = start, 0

        def hole(until: int) -> _Piece:
            near = densities[max(passed - 1, 0) : passed + 1] or [USUAL_MAX_BYTES]
            return _Piece(at, until, max(near), min(near))

        for each in self.samples:
            if at < min(each.start, end):
                yield hole(each.start)
                at = each.start
            if at < min(each.end, end):
                yield _Piece(at, each.end, each.density)
                at = each.end
            passed += bool(each.size)
        if at < end:
            yield hole(end)

    def beside_empty(self, end: int) -> int | None:
        """Return an offset to sample next to adjacent samples that are all empty, in a range with this end."""
        runs: list[list[Sample]] = []
        for each in self.samples:
            if runs and runs[-1][-1].end == each.start:
                runs[-1].append(each)
            elif each.start < end:
                runs.append([each])
        for number, run in enumerate(runs):
            if any(each.size for each in run):
                continue
            if run[-1].end < end:
                return run[-1].end
            # No fetch reads backwards, so the steps from the end double.
            if number and (earlier := run[0].start - (1 << len(run) - 1)) >= runs[number - 1][-1].end:
                return earlier
        return None

    def size(self, start: int, end: int) -> float:
        return sum((min(each.end, end) - each.start) * each.density for each in self.pieces(start, end))

    def reach(self, start: int, end: int, budget: float) -> int:
        """Return the offset up to which the records fit into the budget."""
        for each in self.pieces(start, end):
            size = (min(each.end, end) - each.start) * each.density
            if size > budget:
                return each.start + math.floor(budget / each.density)
            budget -= size
        return end

    def first_end(self, start: int, end: int) -> int:
        """Return the offset after the first record."""
        return min(end, self.reach(start, end, 0) + 1)


class ByteLimit:
    """Chooses the ends of one stream's batches. It keeps the samples of the offsets that are still unread.

    A partition gets its `least_share` of bytes, or at least a record. If that does not fit, it waits for its turn.
    """

    def __init__(self, limit: int, source: SampleSource, least_share: int = 0) -> None:
        self._limit = limit
        self._least_share = min(least_share, limit)
        self._source = source
        self._logs: dict[tuple[Partition, bytes | None], _Log] = {}
        self._turns = itertools.count()

    def ends(self, ranges: Sequence[Range], topic_ids: Mapping[str, bytes]) -> dict[Partition, int]:
        """Return where each of these ranges, none of them empty, ends in the next batch. It has at least one record."""
        keys = {each: ((each.topic, each.partition), topic_ids.get(each.topic)) for each in ranges}
        self._logs = {key: self._logs.get(key) or _Log(next(self._turns)) for key in keys.values()}
        logs = dict(sorted(((each, self._logs[key]) for each, key in keys.items()), key=lambda pair: pair[1].turn))
        for each, log in logs.items():
            log.forget(each.start)
        readable = dict(logs)
        self._sample(readable, {each: each.start for each, log in logs.items() if not log.has(each.start)})
        self._sample(readable, {each: each.end - 1 for each, log in readable.items() if not log.has(each.end - 1)})
        ends = self._allotted(logs)
        pieces = min(max(_PIECES // max(1, len(logs)), _FEWEST_PIECES), _MOST_PIECES)
        for _ in range(_ROUNDS):
            doubts = {each: self._doubtful(log, each, ends[each], pieces) for each, log in readable.items()}
            if not (wanted := {each: offset for each, offset in doubts.items() if offset is not None}):
                break
            self._sample(readable, wanted)
            ends = self._allotted(logs)
        for each, log in logs.items():
            log.turn = next(self._turns) if ends[each] > each.start else log.turn
        return {(each.topic, each.partition): end for each, end in ends.items()}

    def _sample(self, readable: dict[Range, _Log], wanted: Mapping[Range, int]) -> None:
        """Add samples at these offsets, and remove the ranges that cannot be read. A task will report why."""
        found = (
            self._source.samples({(each.topic, each.partition): at for each, at in wanted.items()}) if wanted else {}
        )
        for each in wanted:
            for sample in (samples := found.get((each.topic, each.partition), [])):
                readable[each].add(sample)
            if not samples:
                del readable[each]

    def _allotted(self, logs: Mapping[Range, _Log]) -> dict[Range, int]:
        """Admit the least shares that fit, in the order of the `logs`, and divide the rest by backlog."""
        ends, left = {each: each.start for each in logs}, float(self._limit)
        admitted: list[Range] = []
        for each, log in logs.items():
            end = max(log.first_end(each.start, each.end), log.reach(each.start, each.end, self._least_share))
            size = log.size(each.start, end)
            if size <= left or left == self._limit:
                ends[each], left = end, left - size
                admitted.append(each)
        backlogs = {each: logs[each].size(ends[each], each.end) for each in admitted}
        total = sum(backlogs.values())
        if total <= left:
            return ends | {each: each.end for each in admitted}
        for each, backlog in backlogs.items():
            ends[each] = logs[each].reach(ends[each], each.end, max(left, 0) * backlog / total if backlog else 0)
        return ends

    def _doubtful(self, log: _Log, backlog: Range, end: int, pieces: int) -> int | None:
        """Return the next offset to sample for a batch with this end, or None if its size is known well enough."""
        if (beside := log.beside_empty(backlog.end)) is not None:
            return beside
        start, most_bytes = backlog.start, self._limit / _MOST_PIECES
        most_offsets = max((end - start) / pieces, most_bytes / USUAL_MAX_BYTES, 1)
        for each in log.pieces(start, end):
            width = each.end - each.start
            if each.least is None:
                continue
            if (each.density - each.least) * width > most_bytes and each.density > 2 * each.least:
                return each.start + width // 2  # the size changes somewhere in it
            if width > 2 * most_offsets:
                return each.start + math.ceil(most_offsets)
        return None
