"""Judges from the durations of a log directory's syncs whether its disk has become slow, and when that is over.

Slow syncs build up a debt, and quick ones pay it off. One sync, or several at the same time, cannot reach the limit.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.timer.backoff import Backoff

SLOW_SYNC_MS: Final = 100
_DEBT_LIMIT_MS: Final = 2_000
_MAX_DEBT_OF_ONE_MS: Final = 1_000
_PAYMENT_MS: Final = 50
"""What one quick sync takes off the debt."""
_RECENT_MS: Final = 5_000
"""The duration of an older sync says nothing about the disk."""
_QUICK_PERIOD_MS: Final = Backoff(10_000, 300_000)
"""How long a disk must be quick before it counts as such again. That doubles with each relapse."""
_RELAPSE_MS: Final = 600_000


class SyncSpeed(NamedTuple):
    """How long a disk's syncs take, and whether they have stayed slow."""

    sync_ms: int = 0
    """0 if the disk has not synced lately."""
    is_slow: bool = False


class SyncHistory:
    """The syncs of one log directory that writes have waited for. Times are those of the monotonic clock.

    Lock-free: threads that note syncs at once may lose one, which only delays the verdict.
    """

    def __init__(self) -> None:
        self.on_slow: Callable[[], None] = lambda: None
        """Called when the disk becomes slow. It must not wait."""
        self._typical_ms = self._slow_sync_ms = self._debt_ms = 0.0
        self._last_ms = self._last_slow_ms = self._slow_until_ms = -_RELAPSE_MS
        self._quick_period_ms = 0

    def note(self, now_ms: int, took_ms: float) -> None:
        """Take a sync that has just ended into account."""
        # It rises at once, so that disks which become slow together never look different for long.
        self._typical_ms, self._last_ms = max(took_ms, (3 * self._typical_ms + took_ms) / 4), now_ms
        if took_ms >= SLOW_SYNC_MS:
            self._note_slow(now_ms, took_ms)
        elif self._debt_ms:
            self._debt_ms = max(0.0, self._debt_ms - _PAYMENT_MS)

    def _note_slow(self, now_ms: int, took_ms: float) -> None:
        debt_ms = min(took_ms, now_ms - self._last_slow_ms, _MAX_DEBT_OF_ONE_MS)
        self._debt_ms, self._last_slow_ms = min(self._debt_ms + debt_ms, _DEBT_LIMIT_MS), now_ms
        if self._debt_ms < _DEBT_LIMIT_MS:
            return
        if is_new := now_ms >= self._slow_until_ms:
            is_relapse = now_ms - self._slow_until_ms < _RELAPSE_MS
            self._quick_period_ms = _QUICK_PERIOD_MS.following(self._quick_period_ms if is_relapse else 0)
        self._slow_sync_ms, self._slow_until_ms = self._typical_ms, now_ms + self._quick_period_ms
        if is_new:
            self.on_slow()

    def speed(self, now_ms: int) -> SyncSpeed:
        """The verdict. A slow disk keeps the duration of its slow syncs until its quick period is over."""
        if now_ms < self._slow_until_ms:
            return SyncSpeed(round(self._slow_sync_ms), True)
        return SyncSpeed(round(self._typical_ms) if now_ms - self._last_ms < _RECENT_MS else 0)
