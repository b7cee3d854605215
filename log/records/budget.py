"""How much work the checks of batches may do on the thread that runs them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.log.records.compression.codecs import DECOMPRESSION_LIMIT

UNLIMITED: Final = 1 << 62


class TooCostlyError(Exception):
    """The work exceeds the budget. Nothing has changed, and a caller with a larger budget can repeat it."""


def untimed() -> int:
    return 0


class Budget:
    """The work that checks may still do.

    The batches of one turn or request share it, and are all checked against the time `now_ms`.

    `bytes_left` is for scans and codecs: an expanded byte costs 1. A batch may expand to `batch_bytes`.
    `loop_bytes_left` is for the records that become objects. `now_ns` is the monotonic clock that times conversions.
    """

    __slots__ = (
        "batch_bytes",
        "bytes_left",
        "decompression_limit",
        "loop_bytes_left",
        "now_ms",
        "now_ns",
    )

    def __init__(
        self,
        now_ms: int,
        now_ns: Callable[[], int] = untimed,
        loop_bytes_left: int = UNLIMITED,
        bytes_left: int = UNLIMITED,
        batch_bytes: int = DECOMPRESSION_LIMIT,
        decompression_limit: int = DECOMPRESSION_LIMIT,
    ) -> None:
        self.now_ms = now_ms
        self.now_ns = now_ns
        self.loop_bytes_left = loop_bytes_left
        self.bytes_left = bytes_left
        self.batch_bytes = batch_bytes
        self.decompression_limit = decompression_limit

    def spend(self, cost: int) -> None:
        """Subtract `cost` from the bytes that are left. Raises TooCostlyError if they do not suffice."""
        if cost > self.bytes_left:
            raise TooCostlyError
        self.bytes_left -= cost

    def spend_on_loop(self, size: int) -> None:
        """Count a Python loop over the records in `size` bytes. Raises TooCostlyError."""
        if size > self.loop_bytes_left:
            raise TooCostlyError
        self.loop_bytes_left -= size
