"""The share of the broker's memory and of its interpreter that reading records may take."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus

from odradek.broker.console.access import Problem

MIB = 1024 * 1024
PAGE_BYTES = 128 * MIB
"""The most that one request holds. The limits below, and those of the fetches and the decoders, add up to less."""
TOTAL_BYTES = 2 * PAGE_BYTES
RECORD_BYTES = 16 * MIB
"""The largest record that is read. Parsing copies it twice."""
RECORD_HEADERS = 10_000
"""The most headers of a record that is read: two bytes of a header become an object of 70."""
HELD_BYTES = 8 * MIB
"""The records that wait for their place in a page; also the end of a batch that is read backwards."""
DECODED_BYTES = 2 * MIB
"""The longest JSON text that the field filter turns into objects."""
WAIT_MS = 10_000


class Budget:
    """Admits as many requests at a time as fit into `TOTAL_BYTES`. Thread-safe."""

    def __init__(self, wait_ms: int = WAIT_MS) -> None:
        self._pages = threading.Semaphore(TOTAL_BYTES // PAGE_BYTES)
        self._wait_ms = wait_ms

    @contextmanager
    def page(self) -> Iterator[None]:
        """Reserve the memory of one request. Raises `Problem` if none becomes free in time."""
        if not self._pages.acquire(timeout=self._wait_ms / 1000):
            text = "The console is reading records for other requests; try again in a moment."
            raise Problem(HTTPStatus.SERVICE_UNAVAILABLE, "busy", text)
        try:
            yield
        finally:
            self._pages.release()


def give_way() -> None:
    """Release the GIL. Otherwise the broker's event loop waits a switch interval of 5 ms after each system call."""
    time.sleep(0)
