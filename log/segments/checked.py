"""Which bytes of a segment this process has recently written or verified. Lock-free: a lost update costs a check."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from odradek.log.config import MAX_INT64
from odradek.platform.disk import watched_read

VALID_NS: Final = 20_000_000_000
MAX_VERIFIED: Final = 16
"""This many readers at different places of a segment keep their ranges."""


class Checked(NamedTuple):
    """Consecutive whole batches."""

    offsets: range
    positions: range
    reach: int
    """A read may end anywhere up to this position: what follows `positions` is then only part of a batch."""
    expires_ns: int

    def lacks(self, wanted: range) -> range | None:
        """Return the positions that must be checked before the wanted ones are sent, if there are any."""
        if not self.positions.start <= wanted.start <= self.positions.stop:
            return wanted
        return range(self.positions.stop, wanted.stop) if wanted.stop > self.reach else None


class CheckedRanges:
    """The ranges that were verified, and two without an end for the appends.

    A segment gets a new one when its file is cut, replaced or closed, so an unfinished check counts for nothing.
    """

    __slots__ = ("_running", "_verified", "_written", "renew_ns")

    def __init__(self) -> None:
        self._verified: tuple[Checked, ...] = ()
        self._written: tuple[Checked, ...] = ()
        self._running: tuple[tuple[range, threading.Event], ...] = ()
        self.renew_ns = 0
        """From this time on, the next append calls `begin_writes`."""

    def begin_writes(self, offset: int, position: int, now_ns: int) -> None:
        """This process writes everything from here on. Each append stays in a range for half of `VALID_NS` or more."""
        new = Checked(range(offset, MAX_INT64), range(position, MAX_INT64), MAX_INT64, now_ns + VALID_NS)
        self._written, self.renew_ns = (*self._written[-1:], new), now_ns + VALID_NS // 2

    def add(self, new: Checked) -> None:
        """Add a verified range.

        It replaces a range that it contains, or else the one that has not grown for longest.
        """
        others = [each for each in self._verified if each.offsets.start not in new.offsets or each.reach > new.reach]
        self._verified = (*others[1 - MAX_VERIFIED :], new)

    def valid(self, now_ns: int) -> list[Checked]:
        return [each for each in self._written + self._verified if now_ns < each.expires_ns]

    def around(self, offset: int, now_ns: int) -> Checked | None:
        """Of the valid ranges that have the offset or end just before it, the one that reaches furthest."""
        found = None
        for each in self.valid(now_ns):
            if each.offsets.start <= offset <= each.offsets.stop and (found is None or each.reach > found.reach):
                found = each
        return found

    @contextmanager
    def running(self, positions: range) -> Iterator[None]:
        """Mark the positions as being checked inside the block, so that their other readers can wait for the result."""
        own = positions, threading.Event()
        self._running = (*(each for each in self._running if not each[1].is_set()), own)
        try:
            yield
        finally:
            own[1].set()

    def wait_for_check(self, position: int, path: str) -> bool:
        """Wait for another thread that is checking this position of the file. Returns whether there was one."""
        for positions, done in self._running:
            if position in positions and not done.is_set():
                return watched_read(_wait_for_read, path, done)
        return False


def _wait_for_read(_: str, done: threading.Event) -> bool:
    """Wait for another thread's check. If a check-ahead hangs, this is the only call that a client waits for."""
    return done.wait()
