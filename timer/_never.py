"""Which durations mean "never"."""

_LONGEST_MS = 100 * 365 * 86_400_000


def is_never(duration_ms: float) -> bool:
    """Settings say "never" with the largest long. Locks and Kafka's clients count nanoseconds in 64 bits, which hold
    292 years, so they must be given no limit instead."""
    return duration_ms > _LONGEST_MS
