"""Decides how far a connection is read past a write that only waits for its replicas.

The order of requests and responses is kept in `network/server/_flow.py`. At a bound the write is simply not passed, so
its connection waits for the response, as it does in Kafka.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.network.server.memory_pool import MemoryPool
from odradek.network.server.request import Request

MAX_BYTES: Final = 32 << 20
"""The memory of all writes that have been passed and are unanswered, by an estimate."""
_REQUEST_BYTES: Final = 3 << 10


class ReadAhead:
    """One broker's bounds. It is thread-safe."""

    def __init__(self, depth: int) -> None:
        self.depth = depth
        self.memory = MemoryPool(MAX_BYTES)

    def pass_over(self, request: Request, kept_bytes: int, depth: int) -> None:
        """Let the next request start once fewer than `depth` are unanswered. This one is appended.

        `kept_bytes` estimates what it occupies beyond what every request does.
        """
        size = _REQUEST_BYTES + request.body_offset + kept_bytes
        if self.memory.try_allocate(size):
            request.read_on(depth, partial(self.memory.release, size))
