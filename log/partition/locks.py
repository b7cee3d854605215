"""How background work takes both locks of a log."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from odradek.log.partition.state import LogBase


@contextmanager
def both_locks(log: LogBase) -> Iterator[None]:
    """A slow sync may keep `files_lock`. This waits for it without the log's lock, which appends need."""
    while True:
        with log.lock:
            if log.files_lock.acquire(blocking=False):
                try:
                    yield
                finally:
                    log.files_lock.release()
                return
        with log.files_lock:
            pass
