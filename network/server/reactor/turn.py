"""The requests that one turn of a processor's event loop has read, in groups by API.

A group has at most one request of each connection, so handling it in any order keeps each connection's order. Only
its handler adds more of them (`successors`). A turn never waits for more requests: a lone request is a group of one.
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from operator import call
from typing import TYPE_CHECKING, Final

from odradek.network.server.reactor.baton import Baton, Replaced

if TYPE_CHECKING:
    from odradek.network.server.requests.inline import GroupHandler
    from odradek.network.server.requests.request import Request

logger = logging.getLogger("network.server.reactor.turn")

MAX_GROUPED_BYTES: Final = 64 << 10
"""Any number of requests up to this size form one group. Larger ones join it too, but soon end the turn."""


class Turn:
    """Collects the requests of one turn of the event loop in groups by API, and runs each group's handler.

    Used from the processor's thread only. `dispatch` takes a request that its group's handler has declined.
    """

    def __init__(self, handlers: Mapping[int, GroupHandler], dispatch: Callable[[Request], None], baton: Baton) -> None:
        self.groups: dict[int, list[Request]] = {key: [] for key in handlers}
        """By API key."""
        self._handlers = [(self.groups[key], handler) for key, handler in handlers.items()]
        self._dispatch = dispatch
        self._baton = baton
        self._declined: deque[Request] = deque()

    def run(self) -> None:
        """Hand each group to its handler. Raises `Replaced`."""
        baton = self._baton
        for group, handler in self._handlers:
            if not group:
                continue
            requests = group[:]
            group.clear()
            me, declined = threading.get_ident(), None
            baton.absences += 1
            baton.away[me] = True
            try:
                declined = handler(requests)
            except Exception:
                logger.exception("a group of %d %s requests failed", len(requests), requests[0].spec.name)
            if requests[0].pooled:
                _release_buffers(requests, declined or ())
            if baton.away.pop(me, None) is None:
                _hand_over(requests, declined)
                raise Replaced
            if declined is None:
                self._close(requests)
            elif declined or baton.steps:
                self._declined.extend(declined)
                self.finish()

    def finish(self) -> None:
        """Do what the last handler has left. A thread that takes over finds the rest of it."""
        while self._declined:
            request = self._declined.popleft()
            try:
                self._dispatch(request)
            except Exception:
                logger.exception("cannot dispatch %r", request)
                self._close([request])
        steps = self._baton.steps
        while steps:
            self._baton.run(call, steps.popleft())

    def _close(self, requests: list[Request]) -> None:
        for request in requests:
            request.release_buffer()
            _close_from(request)
        self.finish()


def _close_from(request: Request) -> None:
    """End a request whose handler has failed, and the successors that it may have started."""
    for each in request.link.flow.owed[:]:
        if each.received_ns == request.received_ns:
            each.close_connection()


def _hand_over(requests: list[Request], declined: Sequence[Request] | None) -> None:
    """Dispatch the declined requests of a group again, for a thread that has lost the baton.

    `declined` is None if the handler has failed. The connections of the group's requests are then closed.
    """
    for request in requests if declined is None else ():
        _close_from(request)
    for request in declined or ():
        request.dispatch_again()


def _release_buffers(requests: list[Request], declined: Sequence[Request]) -> None:
    for request in set(requests).difference(declined):
        request.release_buffer()
