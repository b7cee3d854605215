"""Which work the event loop leaves to the handler pool."""

from __future__ import annotations

from odradek.log.config import MAX_INT64, LogConfig


def may_wait(config: LogConfig) -> bool:
    """Whether an append to a log with these settings may wait for the disk."""
    return config.flush_messages != MAX_INT64
