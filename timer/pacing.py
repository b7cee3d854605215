"""Long work in a background thread leaves half of the time to the event loops, while these are busy.

After each system call, a loop waits a switch interval for a thread that holds the GIL, and so keeps about a tenth of
its rate. Paced threads therefore pause, all in the same part of each period. Like the GIL, this concerns the whole
process: nothing pauses before a daemon has called `begin_pacing`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from typing import TypeVar

from odradek.timer.clock import Clock, pause

T = TypeVar("T")

PERIOD_MS, PAUSE_MS = 12, 6
BUSY_TURNS = 3
"""In a period. Occasional requests do not suffer enough to justify a slower failover."""
_ITEMS_PER_CHECK = 128


class Pacer:
    """Pauses background work while the event loops are busy.

    `turns` counts how often the loops have served requests. Lock-free: a race only adds or omits one pause.
    """

    def __init__(self, clock: Clock, turns: Callable[[], int]) -> None:
        self._clock = clock
        self._turns = turns
        self._seen = 0, 0, False

    def give_way(self) -> None:
        period, passed_ms = divmod(self._clock.monotonic_ms(), PERIOD_MS)
        if passed_ms >= PAUSE_MS:
            return
        seen_period, seen_turns, is_busy = self._seen
        if period != seen_period:
            turns = self._turns()
            is_busy = turns - seen_turns >= BUSY_TURNS * (period - seen_period)
            self._seen = period, turns, is_busy
        if is_busy:
            pause(self._clock, PAUSE_MS - passed_ms)


_pacer: Pacer | None = None


def begin_pacing(pacer: Pacer) -> None:
    global _pacer
    _pacer = pacer


def give_way() -> None:
    """Pause the calling background thread if the event loops are busy.

    Call it about every millisecond, and without a lock that requests need.
    """
    if _pacer is not None:
        _pacer.give_way()


def paced(items: Iterable[T]) -> Iterator[T]:
    """The items, with `give_way` between them, for a loop that takes some microseconds for each."""

    def parts(rest: Iterator[T]) -> Iterator[list[T]]:
        while part := list(islice(rest, _ITEMS_PER_CHECK)):
            yield part
            if len(part) == _ITEMS_PER_CHECK:
                give_way()

    return chain.from_iterable(parts(iter(items)))
