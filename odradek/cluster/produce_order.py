"""The order of a cluster's `produce` calls, which timestamps cannot always tell.

Before Python 3.13, the wall clock of Windows has steps of 15.6 ms, and a test may stop the clock altogether.
"""

from __future__ import annotations

import bisect
import itertools
import math
from collections import defaultdict


class ProduceOrder:
    """Numbers the `produce` calls, so that their records can be sorted in that order.

    It is thread-safe. Topics go by their ids, so a recreated one starts afresh.
    """

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._calls: defaultdict[tuple[bytes, int], list[tuple[int, int]]] = defaultdict(list)
        """The first offset and the number of each call, by topic id and partition."""

    def add(self, topic_id: bytes, partition: int, first_offset: int) -> None:
        bisect.insort(self._calls[topic_id, partition], (first_offset, next(self._numbers)))

    def rank(self, topic_id: bytes, partition: int, offset: int) -> int:
        """The number of the call that has stored this record, else of the last one before it, else 0."""
        calls = self._calls.get((topic_id, partition), [])
        later = bisect.bisect(calls, (offset, math.inf))
        return calls[later - 1][1] if later else 0
