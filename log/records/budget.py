"""How much work the checks of batches may do on the thread that runs them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.log.errors import RecordTooLargeError
from odradek.log.records.batch import Buffer
from odradek.log.records.compression.codecs import DECOMPRESSION_LIMIT, Codec
from odradek.log.records.compression.expansion import EXPANDERS
from odradek.log.records.compression.readers import check_xerial_headers

UNLIMITED: Final = 1 << 62
_SNAPPY: Final = int(Codec.SNAPPY)
_SMALL_BYTES: Final = 2048
_SMALL_EXPANSION: Final = 8
"""A small batch may expand so many times even when others have used the budget up."""
_FREE_BYTES: Final = 4096
"""Expanding and walking so much costs about what any batch costs."""


class TooCostlyError(Exception):
    """The work exceeds the budget. Nothing has changed, and a caller with a larger budget can repeat it."""


def untimed() -> int:
    return 0


class Budget:
    """Shared by the batches of one turn or request, which are all checked against the time `now_ms`.

    `bytes_left` is for work in C: an expanded byte costs 1. One batch may expand to `batch_bytes`. `loop_bytes_left` is
    for the records that Python has to look at one by one. `now_ns` is the monotonic clock that times conversions.
    A batch that expands to at most `free_bytes` need not be charged.
    """

    __slots__ = (
        "batch_bytes",
        "bytes_left",
        "decompression_limit",
        "free_bytes",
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
        self.free_bytes = _FREE_BYTES if batch_bytes > _FREE_BYTES else batch_bytes

    def expand(self, codec: int, payload: Buffer) -> bytes:
        """The decompressed records. Raises TooCostlyError, RecordTooLargeError and DecompressionError."""
        left, limit = self.bytes_left, self.batch_bytes
        if left < limit:
            limit = max(left, _SMALL_EXPANSION * min(len(payload), _SMALL_BYTES))
        is_final = limit >= self.decompression_limit
        self.bytes_left = left - limit  # an attempt that fails may have done all of that
        plain = EXPANDERS[codec](payload, limit, is_final)
        if plain is not None:
            self.bytes_left = left - len(plain)
            if codec == _SNAPPY:
                check_xerial_headers(payload)
            return plain
        if not is_final:
            raise TooCostlyError
        raise RecordTooLargeError(f"the compressed records expand to more than {limit} bytes")

    def spend(self, cost: int) -> None:
        """Raises TooCostlyError."""
        if cost > self.bytes_left:
            raise TooCostlyError
        self.bytes_left -= cost

    def spend_on_loop(self, size: int) -> None:
        """Count a Python loop over the records in `size` bytes. Raises TooCostlyError."""
        if size > self.loop_bytes_left:
            raise TooCostlyError
        self.loop_bytes_left -= size
