"""Limits a micro-batch by bytes. Brokers tell no sizes of offset ranges, so the driver fetches records to learn them.

Samples at a few offsets miss a run of large records, and tend to end just before a large one. So a backlog is measured
in order: all of it up to a limit of `MEASURED_BYTES`, and above that, windows of offsets at regular distances.

A stream that has caught up goes by the sizes of its earlier records, and checks them with one sample in each batch.
"""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol

from odradek.spark_jobs.connector.offsets.planning import Range, rate_limit
from odradek.spark_jobs.options.read import Partition

MEASURED_BYTES = 64 * 1024 * 1024
_USUAL_MAX_BYTES = 1024 * 1024  # Kafka's default limit for a record
_WINDOW_OFFSETS = 256
_LARGE_FETCH_BYTES, _SMALL_FETCH_BYTES = 512 * 1024, 32 * 1024


class Sample(NamedTuple):
    """The records from the end of the previous sample up to the offset `end` have this uncompressed size."""

    end: int
    size: float


class SampleSource(Protocol):
    """What the limit asks the cluster."""

    def samples(self, starts: Mapping[Partition, int], fetch_bytes: int) -> dict[Partition, list[Sample]]:
        """Return adjacent samples from each of these offsets on. A partition that cannot be read is left out."""


class _Log:
    """What is known of the sizes in one partition: the running total of bytes at some ascending offsets."""

    def __init__(self, start: int) -> None:
        self._offsets, self._totals = [start], [0.0]
        self._window = start
        self.density: float = _USUAL_MAX_BYTES
        """The bytes that are assumed for each offset from `known` on."""
        self.unseen = 0
        """The offsets that have been admitted since its last sample."""

    @property
    def known(self) -> int:
        """The offset up to which the sizes are known."""
        return self._offsets[-1]

    def begin_at(self, start: int) -> None:
        """Forget the offsets before this one."""
        if self._offsets[0] <= start < self.known:
            passed = bisect.bisect(self._offsets, min(start, self._window)) - 1
            del self._offsets[:passed], self._totals[:passed]
        else:
            self._offsets, self._totals, self._window = [start], [0.0], start

    def add(self, samples: Sequence[Sample], period: int, end: int) -> None:
        """Continue at `known`. A window stands for a `period` of offsets, as far as those lie before `end`."""
        for each in samples:
            self._append(*each)
        self.unseen = 0
        if size := self.size(self._offsets[0], self.known):
            self.density = size / (self.known - self._offsets[0])
        if self.known >= self._window + _WINDOW_OFFSETS:
            density = self.size(self._window, self._window + _WINDOW_OFFSETS) / _WINDOW_OFFSETS
            self._window = max(self.known, min(self._window + period, end))
            self._append(self._window, density * (self._window - self.known))

    def _append(self, end: int, size: float) -> None:
        if end > self.known:
            self._offsets.append(end)
            self._totals.append(self._totals[-1] + size)

    def size(self, start: int, end: int) -> float:
        return self._total_at(end) - self._total_at(start)

    def _total_at(self, offset: int) -> float:
        if offset >= self.known:
            return self._totals[-1] + (offset - self.known) * self.density
        at = bisect.bisect(self._offsets, offset)
        (first, last), (before, after) = self._offsets[at - 1 : at + 1], self._totals[at - 1 : at + 1]
        return before + (after - before) * (offset - first) / (last - first)

    def reach(self, start: int, end: int, budget: float) -> int:
        """Return the offset up to which the records fit into the budget."""
        return start + bisect.bisect(range(start + 1, end + 1), budget, key=lambda at: self.size(start, at))


class ByteLimit:
    """Chooses the ends of one stream's batches.

    The limit becomes a number of offsets, which is divided as `maxOffsetsPerTrigger` is, so the partitions stay in step
    under a watermark. With a `least_share` of bytes, a partition instead waits for its turn if that does not fit.
    """

    def __init__(self, limit: int, source: SampleSource, least_share: int | None) -> None:
        self._limit = limit
        self._least_share = min(least_share or 0, limit)
        self._source = source
        self._windows = -(-limit // MEASURED_BYTES)
        """One of so many windows is measured."""
        self._logs: dict[tuple[Partition, bytes | None], _Log] = {}
        self._turns: dict[_Log, int] = {}
        """The queue. A partition goes to the back when it gets a backlog, and after each of its shares."""
        self._tickets = itertools.count()
        self._has_caught_up = False

    def ends(self, ranges: Sequence[Range], topic_ids: Mapping[str, bytes], most: int | None) -> dict[Range, int]:
        """Return the next batch's end in each range that is not empty. `most` limits its offsets too.

        Give a range for each of the stream's partitions, since the sizes of the others are forgotten.
        """
        keys = {each: (each.place, topic_ids.get(each.topic)) for each in ranges}
        self._logs = {key: self._logs.get(key) or _Log(each.start) for each, key in keys.items()}
        logs = {each: self._logs[key] for each, key in keys.items() if each.size}
        turns = {log: self._turns.get(log, next(self._tickets)) for log in logs.values()}
        logs = dict(sorted(logs.items(), key=lambda pair: turns[pair[1]]))
        for each, log in logs.items():
            log.begin_at(each.start)
        stops = rate_limit(most, logs) if most else {each: each.end for each in logs}
        ends = stops if self._is_small(logs, stops) else self._measured(logs, stops, most)
        self._turns = turns | {log: next(self._tickets) for each, log in logs.items() if ends[each] > each.start}
        self._has_caught_up = all(end == each.end for each, end in ends.items())
        return ends

    def _is_small(self, logs: Mapping[Range, _Log], stops: Mapping[Range, int]) -> bool:
        """Whether a batch with these ends is far enough below the limit that it need not be measured."""
        count = sum(stop - each.start for each, stop in stops.items())
        if count * _USUAL_MAX_BYTES <= self._limit:
            return True
        if not self._has_caught_up or 2 * _size(logs, stops) > self._limit:
            return False
        for each, log in logs.items():
            log.unseen += stops[each] - each.start
        chosen = max(logs, key=lambda each: logs[each].unseen)
        logs[chosen].unseen, middle = 0, (chosen.start + stops[chosen]) // 2
        samples = self._source.samples({chosen.place: middle}, _SMALL_FETCH_BYTES).get(chosen.place, [])
        size = sum(each.size for each in samples)
        return size > 0 and 2 * count * size / (samples[-1].end - middle) <= self._limit

    def _measured(self, logs: Mapping[Range, _Log], stops: Mapping[Range, int], most: int | None) -> dict[Range, int]:
        """Fetch until the sizes of a full batch are known. A task will report why a partition cannot be read."""
        readable = dict(logs)
        self._sample(readable, [each for each, log in logs.items() if log.known == each.start], share=0)
        while True:
            ends = self._in_turns(logs, stops) if self._least_share else self._in_step(logs, most)
            # A batch that ends at `known` may do so only because the next records are assumed to be large.
            wanted = [each for each, log in readable.items() if log.known <= min(ends[each], stops[each] - 1)]
            if not (shares := {each: logs[each].size(each.start, ends[each]) for each in wanted}):
                return ends
            while wanted:  # with many partitions, a division takes far longer than a fetch
                self._sample(readable, wanted, max(self._least_share, self._limit // len(wanted)))
                wanted = [each for each in wanted if each in readable and logs[each].known < stops[each]]
                wanted = [each for each in wanted if logs[each].size(each.start, logs[each].known) < shares[each]]

    def _sample(self, readable: dict[Range, _Log], wanted: Sequence[Range], share: int) -> None:
        """Fetch the next records of these ranges, and remove those that cannot be read."""
        fetch_bytes = max(min(share, _LARGE_FETCH_BYTES // self._windows**2), _SMALL_FETCH_BYTES)
        found = self._source.samples({each.place: readable[each].known for each in wanted}, fetch_bytes)
        for each in wanted:
            if samples := found.get(each.place):
                readable[each].add(samples, self._windows * _WINDOW_OFFSETS, each.end)
            else:
                del readable[each]

    def _in_step(self, logs: Mapping[Range, _Log], most: int | None) -> dict[Range, int]:
        """Divide the largest number of offsets that fits."""
        enough = sum(each.size for each in logs) + 1  # with less, a share may be rounded down
        counts = range(2, min(most or enough, enough) + 1)
        fitting = bisect.bisect(counts, float(self._limit), key=lambda count: _size(logs, rate_limit(count, logs)))
        return rate_limit(1 + fitting, logs)

    def _in_turns(self, logs: Mapping[Range, _Log], stops: Mapping[Range, int]) -> dict[Range, int]:
        """Admit the least shares that fit, in the order of the `logs`, and divide the rest by backlog."""
        ends, left = {each: each.start for each in logs}, float(self._limit)
        for each, log in logs.items():
            end = max(each.start + 1, log.reach(each.start, stops[each], self._least_share))
            if (size := log.size(each.start, end)) <= left or left == self._limit:
                ends[each], left = end, left - size
        backlogs = {each: logs[each].size(end, stops[each]) for each, end in ends.items() if end > each.start}
        total = sum(backlogs.values())
        share = 1 if total <= max(left, 0) else max(left, 0) / total
        return ends | {each: logs[each].reach(ends[each], stops[each], share * size) for each, size in backlogs.items()}


def _size(logs: Mapping[Range, _Log], ends: Mapping[Range, int]) -> float:
    return sum(log.size(each.start, ends[each]) for each, log in logs.items())
