"""Decides which files are worth compacting, so that a run does not copy the whole of a small table."""

from __future__ import annotations

import itertools
from collections.abc import Iterable

MIN_FILES = 5


def size_limit(files: Iterable[tuple[str, int]], small_bytes: int) -> int | None:
    """The size below which files are compacted, given each one's partition and size. None if nothing is due.

    A file is copied only with others that are at least as large together, so each copy doubles the file that a row is
    in. Files of `small_bytes` or more are never copied.
    """
    limits = []
    for _, group in itertools.groupby(sorted(files), key=lambda each: each[0]):
        sizes = [size for _, size in group if size < small_bytes]
        totals = zip(sizes, itertools.accumulate(sizes), strict=True)
        limits += [size + 1 for size, total in list(totals)[MIN_FILES - 1 :] if 2 * size <= total]
    return max(limits, default=None)
