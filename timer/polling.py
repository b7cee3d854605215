"""Waiting for something that only looking can tell."""

from __future__ import annotations

from collections.abc import Callable

from odradek.timer.clock import Clock, pause


def wait_until(ready: Callable[[], bool], clock: Clock, timeout_ms: int, interval_ms: int = 50) -> bool:
    """Look every ``interval_ms`` until ``ready()``; False when the time is over."""
    deadline = clock.monotonic_ms() + timeout_ms
    while not ready():
        if clock.monotonic_ms() >= deadline:
            return False
        pause(clock, interval_ms)
    return True
