"""The selector of a processor's event loop, which serves all readable connections together."""

from __future__ import annotations

import logging
import os
import select
import selectors
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.network.server.reactor.timed_selector import TimedSelector

if TYPE_CHECKING:
    from odradek.network.server.connections.server_connection import ServerConnection
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.processor")

_MAX_EVENTS = 1000


class TurnSelector(TimedSelector):
    """Passes the connections that one poll finds readable to `on_turn`, and all other events to asyncio.

    `readers` are the connections registered for reading, by descriptor. Set both before the loop runs.
    """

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
            events = self._epoll.poll(timeout, _MAX_EVENTS)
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
