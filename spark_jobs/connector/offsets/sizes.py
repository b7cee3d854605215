"""Limits a micro-batch by bytes. Brokers tell no sizes of offset ranges, so they are estimated from samples.

A sample has the uncompressed size of a few neighbouring records. The offsets between two samples are assumed to have
records like the larger ones of the two. Such a hole is sampled again until an error in it would matter little.
"""

from __future__ import annotations

import bisect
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

    def __init__(self) -> None:
        self.samples: list[Sample] = []
        self.served = 0
        """The number of the last batch that had records of it."""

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
        at, before = start, None
        for each in self.samples:
            if at < min(each.start, end):
                near = [each.density, each.density if before is None else before.density]
                yield _Piece(at, each.start, max(near), min(near))
                at = each.start
            if at < min(each.end, end):
                yield _Piece(at, each.end, each.density)
                at = each.end
            before = each
        if at < end:
            density = USUAL_MAX_BYTES if before is None else before.density
            yield _Piece(at, end, density, density)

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
    """Chooses the ends of one stream's batches. It keeps the samples of the offsets that are still unread."""

    def __init__(self, limit: int, source: SampleSource) -> None:
        self._limit = limit
        self._source = source
        self._logs: dict[tuple[Partition, bytes | None], _Log] = {}
        self._batches = 0

    def ends(self, ranges: Sequence[Range], topic_ids: Mapping[str, bytes]) -> dict[Partition, int]:
        """Return where each of these ranges, none of them empty, ends in the next batch. It has at least one record."""
        keys = {each: ((each.topic, each.partition), topic_ids.get(each.topic)) for each in ranges}
        self._logs = {key: self._logs.get(key) or _Log() for key in keys.values()}
        logs = {each: self._logs[key] for each, key in keys.items()}
        for each, log in logs.items():
            log.forget(each.start)
        readable = dict(logs)
        self._sample(readable, {each: each.start for each, log in logs.items() if not log.has(each.start)})
        self._sample(readable, {each: each.end - 1 for each, log in readable.items() if not log.has(each.end - 1)})
        ends = self._allotted(logs)
        pieces = min(max(_PIECES // max(1, len(logs)), _FEWEST_PIECES), _MOST_PIECES)
        for _ in range(_ROUNDS):
            doubts = {each: self._doubtful(log, each.start, ends[each], pieces) for each, log in readable.items()}
            if not (wanted := {each: offset for each, offset in doubts.items() if offset is not None}):
                break
            self._sample(readable, wanted)
            ends = self._allotted(logs)
        self._batches += 1
        for each, log in logs.items():
            log.served = self._batches if ends[each] > each.start else log.served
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
        """Admit a record of each partition while they fit, the longest waiting first, and share the rest by backlog."""
        ends, left = {each: each.start for each in logs}, float(self._limit)
        admitted: list[Range] = []
        for each in sorted(logs, key=lambda each: logs[each].served):
            end = logs[each].first_end(each.start, each.end)
            size = logs[each].size(each.start, end)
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

    def _doubtful(self, log: _Log, start: int, end: int, pieces: int) -> int | None:
        """Return the next offset to sample for a batch with this range, or None if its size is known well enough."""
        most_bytes = self._limit / _MOST_PIECES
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
