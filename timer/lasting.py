"""Failures that are normal while a broker starts or stops, and are worth a warning only if they last."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final

from odradek.timer.clock import Clock
from odradek.timer.news import News

PATIENCE_MS: Final = 5_000


class Lasting(News):
    """A subject is news once it has failed for `PATIENCE_MS` without `is_over`. The caller bounds the subjects."""

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        self._since_ms: dict[Hashable, int] = {}  # lock-free: single operations

    def is_new(self, subject: Hashable, what: object = None) -> bool:
        now_ms = self._clock.monotonic_ms()
        return now_ms - self._since_ms.setdefault(subject, now_ms) >= PATIENCE_MS and super().is_new(subject, what)

    def is_over(self, subject: Hashable) -> bool:
        self._since_ms.pop(subject, None)
        return super().is_over(subject)
