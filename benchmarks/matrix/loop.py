"""The closed loop of the matrix: every client sends its next request when it has the response to the last."""

from __future__ import annotations

import select
import socket
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Protocol

from benchmarks.method.raw_clients import WAIT_S

BACKOFF_S = 0.005


class Client(Protocol):
    """A client with at most one request in flight on each of its sockets."""

    @property
    def sockets(self) -> Sequence[socket.socket]: ...

    def send(self) -> None: ...

    def step(self, loop: Loop) -> None:
        """Read and check a response, then send again or decrement `loop.active`."""


class Loop:
    """Runs windows of load. `passive` clients have a request in flight before and after a window."""

    def __init__(self, clients: Sequence[Client], passive: Sequence[Client] = ()) -> None:
        self._clients = clients
        self._steps = {sock.fileno(): each.step for each in (*clients, *passive) for sock in each.sockets}
        self._retries: deque[tuple[float, Callable[[], None]]] = deque()
        self.continues = False
        """Whether clients should start more work."""
        self.active = 0
        self.readable = -1
        """The descriptor for which a step is called."""

    def retry(self, send: Callable[[], None]) -> None:
        """Call `send` after the backoff."""
        self._retries.append((time.perf_counter() + BACKOFF_S, send))

    def run(self, seconds: float, is_behind: Callable[[], bool] = bool, patience_s: float = WAIT_S) -> None:
        """Send for `seconds`, then wait for the last responses and until `is_behind` is false."""
        steps, retries = self._steps, self._retries
        with select.epoll() as poll:
            for descriptor in steps:
                poll.register(descriptor, select.EPOLLIN)
            until = time.perf_counter() + seconds
            self.active = len(self._clients)
            for each in self._clients:
                each.send()
            while self.active or is_behind():
                ready = poll.poll(0.001 if retries else 1)
                now = time.perf_counter()
                self.continues = now < until
                if now > until + patience_s:
                    raise RuntimeError(f"responses or records are missing {patience_s:g} s after the window")
                for descriptor, _ in ready:
                    self.readable = descriptor
                    steps[descriptor](self)
                while retries and retries[0][0] <= now:
                    retries.popleft()[1]()
