"""Decides how far a connection is read past a write that only waits for its replicas.

The order of requests and responses is kept in `network/server/connections/flow.py`. At a bound the write is simply not
passed, so its connection waits for the response, as it does in Kafka.

Nothing is passed from the expiry of the broker's session until its new roles. The broker is likely to be demoted, and
then refuses all the writes that it has appended. If it is elected again, it keeps them beside their retries.

The default depth is 64 because librdkafka sends a request for each partition. On two slow cores, it cannot send 3,000
records a second to 24 partitions at a depth of 16, and 32 leaves no margin.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Final, Protocol, TypeVar

from odradek.network.server.limits.memory_pool import MemoryPool
from odradek.network.server.reactor.successors import Successors
from odradek.network.server.requests.request import Request

MAX_BYTES: Final = 32 << 20
"""The memory of all writes that have been passed and are unanswered, by an estimate."""
_REQUEST_BYTES: Final = 3 << 10

Terms = tuple[int, int]
"""An estimate of what a waiting write occupies beyond what every request does, and the depth that it allows."""


class _AppendedWrite(Protocol):
    @property
    def request(self) -> Request: ...


W = TypeVar("W", bound=_AppendedWrite)

has_more: Final = attrgetter("request.link.ahead")
"""Whether more bytes have arrived with a write."""


class ReadAhead:
    """Lets connections be read past their waiting writes, within one broker's bounds. It is thread-safe."""

    def __init__(self, depth: int, awaits_roles: Callable[[], bool], is_apart: Callable[[], bool]) -> None:
        """`is_apart` tells whether log directories are served apart, in steps that may pass each other."""
        self.depth = depth
        self._is_apart = is_apart
        self._awaits_roles = awaits_roles
        self.memory = MemoryPool(MAX_BYTES)

    def pass_over(self, request: Request, terms: Terms) -> None:
        """Let the next request start once the depth allows it. This one is appended."""
        kept_bytes, depth = terms
        if release := self._reserve(request, kept_bytes):
            request.read_on(depth, release)

    def gather(
        self, writes: list[W], terms_of: Callable[[W], Terms | None], check: Callable[[W, Request], W | None]
    ) -> None:
        """Start and add the writes that have arrived behind these. The caller appends all in this turn, and in order.

        `check` makes a write of the request behind another, and stores nothing. `terms_of` returns None for a write
        that anything could keep from that append. Such a write, or one whose check raises, is left for a later turn.
        The connections take turns, so that they share the bounds.
        """
        if self._is_apart():
            return
        successors: Successors = writes[0].request.responder.successors
        lasts = deque((each, terms) for each in filter(has_more, writes) if (terms := terms_of(each)))
        while lasts and self.memory.available > 0:
            last, (kept_bytes, depth) = lasts.popleft()
            if (request := successors.peek(last.request, depth)) is None:
                continue
            try:
                write = check(last, request)
            except Exception:  # its own turn reports this
                continue
            if write is None or (terms := terms_of(write)) is None:
                continue
            release = self._reserve(last.request, kept_bytes)
            if release is not None and successors.start(last.request, request, release):
                writes.append(write)
                lasts.append((write, terms))

    def _reserve(self, request: Request, kept_bytes: int) -> Callable[[], None] | None:
        """Reserve memory for passing over a request. Returns what releases it, or None if it may not be passed."""
        if self._awaits_roles():
            return None
        size = _REQUEST_BYTES + request.body_offset + kept_bytes
        return partial(self.memory.release, size) if self.memory.try_allocate(size) else None
