"""Which durations mean "never"."""

from threading import TIMEOUT_MAX

_LONGEST_MS = min(100 * 365 * 86_400_000, int(TIMEOUT_MAX) * 1000)
"""On Windows a lock waits for 49 days at most."""


def is_never(duration_ms: float) -> bool:
    """Settings say "never" with the largest long. Locks and Kafka's clients count nanoseconds in 64 bits, which hold
    292 years, so they must be given no limit instead."""
    return duration_ms > _LONGEST_MS
