"""Which offsets a fetch gets: released records first, then new ones as far as the window may grow.

A record that fails again and again may be what crashes its consumer. From half the delivery limit on, such records are
delivered apart from others and in halves of their first batch, and the last attempt is made for one record at a time,
so that the records that merely travelled with it do not reach the limit too.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.persister import RecordState
from odradek.broker.share_partitions.window import Run, Window

_AVAILABLE = RecordState.AVAILABLE


class Selection(NamedTuple):
    """The available offsets from `first` to `last`. Unless `is_exact`, the rest of the last batch may be added."""

    first: int
    last: int
    is_exact: bool


def select(window: Window, stored: int, settings: ShareSettings, max_records: int, end: int) -> Selection | None:
    """Up to `max_records` offsets below `end`. `stored` is the number of the last change that is stored."""
    suspect_from = max(2, (settings.delivery_count_limit + 1) // 2)
    first = last = -1
    for run in acquirable(window.runs, stored):
        if run.first >= end:
            break
        if run.delivery_count >= suspect_from:
            if first < 0:
                count = min(max_records, _suspects_at_once(run, suspect_from, settings.delivery_count_limit))
                first, last = run.first, run.first + min(count, run.size) - 1
            return Selection(first, last, is_exact=True)
        count = min(max_records, run.size)
        first, last = run.first if first < 0 else first, run.first + count - 1
        max_records -= count
        if not max_records:
            return Selection(first, last, is_exact=True)
    fresh = min(max_records, min(end, window.start + settings.max_record_locks) - window.end)
    if fresh > 0:
        return tuple.__new__(Selection, (window.end if first < 0 else first, window.end + fresh - 1, False))
    return None if first < 0 else Selection(first, last, is_exact=True)


def acquirable(runs: Iterable[Run], stored: int) -> list[Run]:
    """The runs that are available and whose last change is stored.

    A released record waits until its delivery count is stored, or a new leader could exceed the limit.
    """
    return [run for run in runs if run.state is _AVAILABLE and run.change <= stored]


def _suspects_at_once(run: Run, suspect_from: int, limit: int) -> int:
    if run.delivery_count >= limit - 1:
        return 1
    return max(1, run.batch_size >> (run.delivery_count - suspect_from + 1))
