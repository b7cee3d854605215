"""Divides the uploaded part of a range among tasks by its size."""

from __future__ import annotations

import math
from itertools import pairwise

from odradek.log.remote.manifest import Manifest
from odradek.spark_jobs.connector.offsets.planning import Range

MAX_TASKS = 10_000
"""For one partition."""


def split_by_size(range_: Range, manifest: Manifest, split_bytes: int) -> list[Range]:
    """Ranges with equal shares of at most about `split_bytes`, then one for what is not uploaded.

    A range that needs no more than one share stays whole. Records are taken to be of equal size within a segment.
    """
    spans = []
    for segment in manifest.segments[manifest.position_of(range_.start) : manifest.position_of(range_.end - 1) + 1]:
        start, end = max(segment.base_offset, range_.start), min(segment.end_offset, range_.end)
        if start < end:
            spans.append((start, end, segment.size * (end - start) // (segment.end_offset - segment.base_offset)))
    total = sum(size for _, _, size in spans)
    count = min(math.ceil(total / split_bytes), MAX_TASKS)
    if count < 2:
        return [range_]
    borders = {range_.start, spans[-1][1], range_.end}
    before, share = 0, 1
    for start, end, size in spans:
        while share < count and (position := total * share // count) < before + size:
            borders.add(start + (end - start) * (position - before) // size)
            share += 1
        before += size
    return [Range(range_.topic, range_.partition, *ends) for ends in pairwise(sorted(borders))]
