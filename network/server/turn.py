"""The requests that one turn of a processor's event loop has read, in groups by API.

A group has at most one request of each connection, so handling it in any order keeps each connection's order. A turn
never waits for more requests: a lone request is a group of one.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from odradek.network.server.connection_table import ConnectionTable
    from odradek.network.server.inline import GroupHandler
    from odradek.network.server.request import Request

logger = logging.getLogger("network.server.request_reader")

MAX_GROUPED_BYTES: Final = 64 << 10
"""Any number of requests up to this size form one group. Larger ones join it too, but soon end the turn."""


class Turn:
    """Used from the processor's thread only. `dispatch` takes a request that its group's handler has declined."""

    def __init__(
        self, handlers: Mapping[int, GroupHandler], table: ConnectionTable, dispatch: Callable[[Request], None]
    ) -> None:
        self.groups: dict[int, list[Request]] = {key: [] for key in handlers}
        """By API key. Each list stays the same object, so that connections can refer to it."""
        self._handlers = [(self.groups[key], handler) for key, handler in handlers.items()]
        self._table = table
        self._dispatch = dispatch

    def run(self) -> None:
        """Hand each group to its handler."""
        for group, handler in self._handlers:
            if not group:
                continue
            requests = group[:]
            group.clear()
            try:
                declined = handler(requests)
                if requests[0].pooled:
                    _release_buffers(requests, declined)
                for request in declined:
                    self._dispatch(request)
            except Exception:
                logger.exception("a group of %d %s requests failed", len(requests), requests[0].spec.name)
                for request in requests:
                    request.release_buffer()
                    if request.link.request is request:
                        self._table.close(request.link)


def _release_buffers(requests: list[Request], declined: Sequence[Request]) -> None:
    for request in set(requests).difference(declined):
        request.release_buffer()
