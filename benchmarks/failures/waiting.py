"""A bounded wait for a condition of the cluster."""

from __future__ import annotations

from collections.abc import Callable

from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK


def wait(condition: Callable[[], bool], limit: float, what: str, interval_ms: int = 10) -> None:
    """Raises RuntimeError when `limit` seconds were not enough."""
    if not wait_until(condition, CLOCK, int(limit * 1000), interval_ms):
        raise RuntimeError(f"not within {limit:g} s: {what}")
