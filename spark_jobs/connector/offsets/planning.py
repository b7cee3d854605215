"""Pure arithmetic of offsets: which ranges a batch reads, and how they are split over tasks.

Offsets are kept as ``{(topic, partition): offset}``; the JSON form, in checkpoints too, is Spark's
``{"topic": {"0": n}}``.
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from odradek.spark_jobs.options.read import Partition

Offsets = Mapping[Partition, int]
OffsetJson = dict[str, dict[str, int]]
# In the latest offsets of a progress report stands under this name, which no topic can have, how commits to the
# consumer group went.
GROUP_REPORT = "odradek/group"
NO_END = 2**63 - 1


@dataclass(frozen=True, slots=True)
class Range:
    """Offsets ``[start, end)`` of a partition, read by one task."""

    topic: str
    partition: int
    start: int
    end: int

    @property
    def place(self) -> Partition:
        return self.topic, self.partition

    @property
    def size(self) -> int:
        """Offsets in the range; gaps count."""
        return max(0, self.end - self.start)


def to_json(offsets: Offsets) -> OffsetJson:
    """Convert offsets to the JSON of Spark's connector, with topics and partitions sorted."""
    result: OffsetJson = {}
    for (topic, partition), offset in sorted(offsets.items()):
        result.setdefault(topic, {})[str(partition)] = offset
    return result


def from_json(value: Mapping[str, Mapping[str, int]]) -> dict[Partition, int]:
    """Parse the result of :func:`to_json`. Numbers may be strings, as after a round trip through another engine."""
    return {
        (topic, int(p)): int(offset)
        for topic, partitions in value.items()
        if topic != GROUP_REPORT
        for p, offset in partitions.items()
    }


def rate_limit(limit: int, ranges: Collection[Range]) -> dict[Range, int]:
    """Return an end for each range that is not empty, dividing `limit` offsets by their sizes (Spark's rule).

    A small range gets at least one offset, so none starves.
    """
    total = sum(each.size for each in ranges)
    shares = {each: limit * (each.size / total) for each in ranges if each.size}
    return {each: min(each.start + max(1, math.floor(share)), each.end) for each, share in shares.items()}


def split(ranges: Iterable[Range], min_partitions: int | None, max_records: int | None) -> list[Range]:
    """Split ranges so that there are at least ``min_partitions`` of them, if there are so many offsets, and none
    exceeds ``max_records`` offsets.

    Empty ranges are left out. The largest parts are split first, and sizes of the parts of a range differ by at most
    one.
    """
    parts = [r for r in ranges if r.size > 0]
    if max_records is not None:
        parts = [piece for r in parts for piece in _divide(r, math.ceil(r.size / max_records))]
    if min_partitions is None or len(parts) >= min_partitions:
        return parts
    total = sum(r.size for r in parts)
    counts = [min(r.size, max(1, r.size * min_partitions // total)) for r in parts]
    largest = [(-r.size / count, index) for index, (r, count) in enumerate(zip(parts, counts, strict=True))]
    heapq.heapify(largest)
    for _ in range(min(min_partitions, total) - sum(counts)):
        _, index = heapq.heappop(largest)
        counts[index] += 1
        heapq.heappush(largest, (-parts[index].size / counts[index], index))
    return [piece for r, count in zip(parts, counts, strict=True) for piece in _divide(r, count)]


def open_ended(parts: Sequence[Range]) -> list[Range]:
    """Stretch the result of :func:`split`, so that the parts of each partition cover all offsets from 0 on."""
    shares = []
    for (topic, number), group in itertools.groupby(parts, key=lambda part: part.place):
        borders = [0, *[part.start for part in group][1:], NO_END]
        shares += [Range(topic, number, start, end) for start, end in itertools.pairwise(borders)]
    return shares


def _divide(r: Range, count: int) -> list[Range]:
    pieces = []
    start = r.start
    for left in range(min(count, r.size), 0, -1):
        end = start + (r.end - start) // left
        pieces.append(Range(r.topic, r.partition, start, end))
        start = end
    return pieces
