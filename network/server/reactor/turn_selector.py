"""The selector of a processor's event loop, which serves all readable connections together."""

from __future__ import annotations

import logging
import os
import select
import selectors
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.platform.sockets import Selector

if TYPE_CHECKING:
    from odradek.network.server.requests.request import ServerConnection
    from odradek.timer.clock import Clock


logger = logging.getLogger("network.server.reactor.turn_selector")

_MAX_EVENTS = 1000

_WINDOW_NS = 1_000_000_000


class _TimedSelector(Selector):
    """Measures the waits of an event loop."""

    def __init__(self, clock: Clock) -> None:
        super().__init__()
        self._now = clock.monotonic_ns
        self._waited_ns = 0
        self._waiting_since = 0
        self._last_waited_ns = 0
        self._last_asked_ns = clock.monotonic_ns()
        self._ratio = 1.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is not None and timeout <= 0:
            return super().select(timeout)
        self.begin_wait()
        try:
            return super().select(timeout)
        finally:
            self.end_wait()

    def begin_wait(self) -> None:
        self._waiting_since = self._now()

    def end_wait(self) -> None:
        began, self._waiting_since = self._waiting_since, 0
        self._waited_ns += self._now() - began

    def idle_ratio(self) -> float:
        """Share of the last second or longer that was spent waiting, from 0 to 1. From any thread."""
        now = self._now()
        span = now - self._last_asked_ns
        if span >= _WINDOW_NS:
            since = self._waiting_since
            waited = self._waited_ns + (now - since if since else 0)
            self._ratio = min(1.0, max(0.0, (waited - self._last_waited_ns) / span))
            self._last_asked_ns, self._last_waited_ns = now, waited
        return self._ratio


class TurnSelector(_TimedSelector):
    """Passes the connections that one poll finds readable to `on_turn`, and all other events to asyncio.

    `readers` are the connections registered for reading, by descriptor, and `awake` is the baton's. Set all three
    before the loop runs.
    """

    awake: threading.Lock
    readers: dict[int, ServerConnection]
    on_turn: Callable[[list[ServerConnection]], None]

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        # The same epoll instance, without the standard selector's work for each event.
        self._epoll = select.epoll.fromfd(os.dup(self.fileno())) if hasattr(select, "epoll") else None

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if self._epoll is None:
            events = [(key.fd, mask) for key, mask in super().select(timeout)]
            readable = selectors.EVENT_READ
        else:
            self.begin_wait()
            self.awake.release()  # only epoll notices a socket that is registered during its wait
            try:
                events = self._epoll.poll(timeout, _MAX_EVENTS)
            finally:
                self.awake.acquire()
            self.end_wait()
            readable = select.EPOLLIN
        readers = self.readers
        ready, others = [], []
        for fd, mask in events:
            if mask == readable and fd in readers:
                ready.append(readers[fd])
            else:
                others.append((fd, mask))
        if ready:
            try:
                self.on_turn(ready)
            except Exception:  # asyncio survives a failing callback, but not a failing selector
                logger.exception("an event loop iteration over %d connections failed", len(ready))
        return self._for_asyncio(others) if others else []

    def _for_asyncio(self, events: list[tuple[int, int]]) -> list[tuple[selectors.SelectorKey, int]]:
        """The events with their keys as they are after the turn, which may have closed or muted a connection."""
        keys = self.get_map()
        found = []
        for fd, mask in events:
            key = keys.get(fd)
            if key is not None:
                found.append((key, (mask if self._epoll is None else _selector_mask(mask)) & key.events))
        return found

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()
        super().close()


def _selector_mask(epoll_mask: int) -> int:
    """An error or a hang-up wakes both the reader and the writer."""
    readable = selectors.EVENT_READ if epoll_mask & ~select.EPOLLOUT else 0
    return readable | (selectors.EVENT_WRITE if epoll_mask & ~select.EPOLLIN else 0)
