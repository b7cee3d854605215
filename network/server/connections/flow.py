"""A connection's progress: the responses that it is owed, and whether its next request may start.

Requests take effect in order, and get their responses in order. One number decides both, the *depth*: the next request
may start while fewer responses than that are owed.

| event                                                      | the depth becomes     |
|------------------------------------------------------------|-----------------------|
| A request starts (`begin`).                                | 1                     |
| It has taken effect, and only waits (`read_on`).           | what its handler says |
| The next request turns out to be of another API (`admits`) | 1                     |

A request that is not told to `read_on` therefore keeps those behind it waiting until it has its response, as in Kafka.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Generic, Protocol, TypeVar

from odradek.network.protocol.header import RequestHeader

# Reasons not to read; bits of `Flow.pauses`.
MEMORY: Final = 1  # the memory pool is empty
OUTPUT: Final = 2  # the peer is slow to take its responses
CLOSING: Final = 4  # it is closed as soon as its last response is out
DRAINING: Final = 8  # the server stops
THROTTLED: Final = 16  # the client has exceeded a quota
DEPTH: Final = 32  # as many responses are owed as the depth allows
SHARE: Final = 64  # it has had its share of this turn

_ALL_BUT_DEPTH: Final = ~DEPTH


class OrderedRequest(Protocol):
    """What a flow needs of a `Request`, which in turn refers to its connection."""

    header: RequestHeader
    is_ahead: bool


R = TypeVar("R", bound=OrderedRequest)
Answer = tuple[R, list[Any] | None]
"""A request and its response; see `Responder.send`."""


class Flow(Generic[R]):
    """The order of one connection's requests and responses.

    Only the processor's thread uses it. Others read `owed` and `pauses`, and change them through the methods.
    """

    __slots__ = ("_depth", "_early", "_releases", "in_service", "owed", "pauses", "unsent")

    def __init__(self) -> None:
        self.owed: list[R] = []
        """The requests that have started, in order, until their responses go to the socket or the outbox."""
        self.unsent: list[R] = []
        """The writer lists here the requests whose responses are in the outbox."""
        self.pauses = 0
        """The connection is read only while this is 0."""
        self.in_service = False
        """The reader sets this while it serves the connection. It then flushes and reads on by itself."""
        self._depth = 1
        self._early: dict[R, Answer[R]] = {}
        self._releases: dict[R, Callable[[], None]] = {}

    # -- reading -------------------------------------------------------------------------------------------------

    def pause(self, reason: int) -> None:
        self.pauses |= reason

    def unpause(self, reason: int) -> None:
        self.pauses &= ~reason

    def admits(self, api_key: int) -> bool:
        """Whether a request may start while responses are owed. If not, reading pauses until none is."""
        if api_key != self.owed[-1].header.api_key:
            self._limit(1)
        return not self.pauses

    def has_room_behind(self, request: R, depth: int) -> bool:
        """Whether `read_on` would let the next request start at once."""
        return self.pauses == DEPTH and len(self.owed) < depth and self.owed[-1:] == [request]

    def begin(self, request: R) -> None:
        if self.owed:
            request.is_ahead = True
        self.owed.append(request)
        self._depth = 1
        self.pauses |= DEPTH

    def read_on(self, request: R, depth: int, release: Callable[[], None]) -> None:
        """See `Request.read_on`."""
        if self.owed and self.owed[-1] is request:
            self._releases[request] = release
            self._limit(depth)
        else:  # it has its response or its successor already, or the connection has closed
            release()

    @property
    def has_read_on(self) -> bool:
        """Whether a response is owed for a request that has taken effect, and that others may have followed."""
        return bool(self._releases)

    def _limit(self, depth: int) -> None:
        self._depth = depth
        self.pauses = self.pauses & _ALL_BUT_DEPTH if len(self.owed) < depth else self.pauses | DEPTH

    # -- responding ----------------------------------------------------------------------------------------------

    def settles(self, request: R) -> bool:
        """Whether it is this request's turn. If so, it is no longer owed, and the caller sends its response."""
        owed = self.owed
        if not owed or owed[0] is not request:
            return False
        del owed[0]
        if len(owed) < self._depth:
            self.pauses &= _ALL_BUT_DEPTH
        if self._releases:
            self.release(request)
        return True

    def keeps(self, answer: Answer[R]) -> bool:
        """Keep a response until its turn. Returns False if none is owed for its request."""
        request = answer[0]
        return request in self.owed and self._early.setdefault(request, answer) is answer

    def next_due(self) -> Answer[R] | None:
        """Take a kept response whose turn has come."""
        return self._early.pop(self.owed[0], None) if self._early else None

    def close(self) -> list[Answer[R]]:
        """Stop reading and owing responses, and return the kept ones.

        The other requests still wait, and occupy memory.
        """
        early, self._early = self._early, {}
        self.owed.clear()
        self.pause(CLOSING)
        return list(early.values())

    def release(self, request: R) -> None:
        """Call the request's `release` from `read_on`, because its response has been sent or dropped.

        Lock-free: any thread may call this, since only one pops.
        """
        if (release := self._releases.pop(request, None)) is not None:
            release()
