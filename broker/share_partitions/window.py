"""The in-flight records of a share partition: every offset from the start offset to the last one that was acquired.

Offsets are kept as runs of the same state, so that a batch that is acquired and accepted as a whole costs the same
whatever its size. Everything below the window is finished; everything above it is available and was never delivered.
"""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import TYPE_CHECKING

from odradek.broker.coordinators.share.persister import RecordState, StateBatch, StoredState
from odradek.broker.share_partitions.dead_letters.letters import Cause
from odradek.broker.share_partitions.record_states import FINAL, TRANSITIONS, Event

if TYPE_CHECKING:
    from odradek.broker.share_partitions.sessions import ShareSession
    from odradek.timer.scheduler import ScheduledTask

_FIRST, _STATE = attrgetter("first"), attrgetter("state")
_AVAILABLE, _ACQUIRED = RecordState.AVAILABLE, RecordState.ACQUIRED
_ACQUIRE = Event.ACQUIRE


@dataclass(eq=False, slots=True)
class AcquisitionLock:
    """A session's hold on the records of one acquisition or renewal. `records` counts those that it still covers."""

    session: ShareSession
    records: int = 0
    expiry: ScheduledTask | None = None
    """A task to cancel with the last record. A share partition sets none: it has one timer for all its locks."""
    deadline_ms: int = 0


@dataclass(eq=False, slots=True)
class Run:
    """Consecutive offsets that are in the same state."""

    first: int
    last: int
    state: RecordState = _AVAILABLE
    delivery_count: int = 0
    lock: AcquisitionLock | None = None
    change: int = 0
    """The number of the change that has to be stored for this state to survive the leader."""
    batch_size: int = 0
    """How many records were delivered together with these at first."""
    cause: Cause | None = None
    """Of an ARCHIVING run whose dead letters have not been sent yet."""

    @property
    def size(self) -> int:
        return self.last - self.first + 1

    def apply(self, event: Event, lock: AcquisitionLock | None = None) -> None:
        """Make a transition of the table; `lock` is the new one, for the events that lead to ACQUIRED."""
        state = TRANSITIONS[self.state, event]
        assert (lock is not None) == (state is _ACQUIRED)
        if event is _ACQUIRE:
            self.delivery_count += 1
            self.batch_size = self.batch_size or self.last - self.first + 1
        self.state = state
        self.hand_to(lock)

    def hand_to(self, lock: AcquisitionLock | None) -> None:
        """Replace the lock."""
        old, self.lock = self.lock, lock
        if lock is not None:
            lock.records += self.last - self.first + 1
        if old is not None:
            old.records -= self.last - self.first + 1
            if old.expiry is not None and not old.records:
                old.expiry.cancel()


class Window:
    """The runs from `start` up to, but not including, `end`, without gaps. Not thread-safe."""

    def __init__(self, start: int) -> None:
        self.start = self.end = start
        self.runs: list[Run] = []

    def overlapping(self, first: int, last: int) -> list[Run]:
        """The runs that have an offset in the range."""
        if first >= self.end:
            return []
        low = max(0, bisect_right(self.runs, first, key=_FIRST) - 1)
        return self.runs[low : bisect_right(self.runs, last, key=_FIRST)]

    def cut_out(self, first: int, last: int) -> list[Run]:
        """The runs of exactly this range, as far as it is not below the start. The window grows to include it."""
        if last < self.start:
            return []
        if last >= self.end:
            new = Run(self.end, last)
            self.runs.append(new)
            self.end = last + 1
            if first == new.first:
                return [new]
        low = self._split(first)
        return self.runs[low : self._split(last + 1)]

    def drop_below(self, offset: int) -> None:
        """Move the start forward, whatever the state of the records that it passes."""
        if offset <= self.start:
            return
        count = self._split(offset)
        for run in self.runs[:count]:
            run.hand_to(None)
        del self.runs[:count]
        self.start, self.end = offset, max(self.end, offset)

    def advance(self) -> None:
        """Move the start past finished records, and join the finished runs that remain."""
        runs = self.runs
        while runs and runs[0].state in FINAL:
            self.start = runs.pop(0).last + 1
        if FINAL.isdisjoint(map(_STATE, runs)):
            return
        kept = runs[:1]
        for run in runs[1:]:
            if run.state in FINAL and (kept[-1].state, kept[-1].delivery_count) == (run.state, run.delivery_count):
                kept[-1].last, kept[-1].change = run.last, max(kept[-1].change, run.change)
            else:
                kept.append(run)
        self.runs = kept

    def merge(self, stored: StoredState, delivery_limit: int) -> None:
        """Take over whatever the stored state is ahead in. Locks on records that it does not end stay."""
        self.drop_below(stored.start_offset)
        for first, last, code, count in stored.batches:
            state = RecordState(code)
            for run in self.cut_out(first, last):
                # Also of a finished run: the coordinator ignores a write with a lower count than it has.
                run.delivery_count = max(run.delivery_count, count)
                if run.state in FINAL or run.state is RecordState.ARCHIVING:
                    continue
                run.batch_size = run.batch_size or run.size
                if state is not _AVAILABLE:
                    run.state = state
                    run.hand_to(None)
                if state is RecordState.ARCHIVING:
                    run.cause = Cause.DELIVERY_LIMIT if count >= delivery_limit else Cause.REJECTED
        self.advance()

    def changed_after(self, change: int) -> list[StateBatch]:
        """The runs that a later change has touched."""
        return [StateBatch(r.first, r.last, r.state, r.delivery_count) for r in self.runs if r.change > change]

    @property
    def finished(self) -> int:
        """The number of finished records within the window."""
        return sum(run.size for run in self.runs if run.state in FINAL)

    def _split(self, offset: int) -> int:
        """Let a run begin at the offset, if the window includes it. Returns the number of runs below it."""
        if offset <= self.start:
            return 0
        if offset >= self.end:
            return len(self.runs)
        index = bisect_right(self.runs, offset, key=_FIRST) - 1
        run = self.runs[index]
        if run.first == offset:
            return index
        self.runs.insert(index + 1, replace(run, first=offset))
        run.last = offset - 1
        return index + 1
