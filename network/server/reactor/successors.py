"""Lets the requests that a connection has sent together share a group, where their order is certain.

Only the group's handler knows that. It looks at the request behind one of its own (`peek`), and starts it (`start`)
only if it will append both in this turn and in this order. Otherwise nothing has changed, and that request is read as
usual. A successor has the header of its predecessor and has arrived with it, so the reader's checks hold for both.
"""

from __future__ import annotations

from collections.abc import Callable
from threading import get_ident
from typing import TYPE_CHECKING

from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.reactor.frames import request_in

if TYPE_CHECKING:
    from odradek.network.server.reactor.baton import Baton
    from odradek.network.server.requests.request import Request, ServerConnection


class Successors:
    """Gives the handler of a group the next requests of the same connections.

    No request above `max_bytes` is a successor. `cut_more` refills a connection's frames once the last one has been
    taken.
    """

    def __init__(self, baton: Baton, max_bytes: int, cut_more: Callable[[ServerConnection], None]) -> None:
        self._cut_more = cut_more
        self._baton = baton
        self._max_bytes = max_bytes

    def peek(self, request: Request, depth: int) -> Request | None:
        """The connection's next request, if it is at hand and fewer than `depth` are unanswered."""
        connection = request.link
        ahead = connection.ahead[:1]
        if not ahead or not connection.flow.has_room_behind(request, depth):
            return None
        size, frame = ahead[0]
        if not len(frame) == size <= self._max_bytes:
            return None
        try:
            successor = request_in(frame, connection, request.responder, request.received_ns)
        except ProtocolError:  # its own turn reports this
            return None
        ours, its = request.header, successor.header
        is_alike = its.api_key == ours.api_key and its.api_version == ours.api_version
        return successor if is_alike and its.client_id == ours.client_id else None

    def start(self, request: Request, successor: Request, release: Callable[[], None]) -> bool:
        """Take what `peek` has just returned; see `Request.read_on` for `release`. False if the baton is lost."""
        me, away, connection = get_ident(), self._baton.away, request.link
        if (was_away := away.pop(me, None)) is None:
            release()
            return False
        connection.flow.read_on(request, 1, release)
        connection.flow.begin(successor)
        del connection.ahead[0]
        if connection.rest and not connection.ahead:
            self._cut_more(connection)
        self._baton.absences += 1
        away[me] = was_away
        return True
