"""Lets the requests that a connection has sent together share a group, where their order is certain.

Only the group's handler knows that. It looks at the request behind one of its own (`peek`), and starts it (`start`)
only if it will append both in this turn and in this order. Otherwise nothing has changed, and that request is read as
usual. A successor has the header of its predecessor and has arrived with it, so the reader's checks hold for both.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from threading import get_ident
from typing import TYPE_CHECKING, Final

from odradek.network.protocol.header import RequestHeader
from odradek.network.server.requests.request import Request

if TYPE_CHECKING:
    from odradek.network.server.connections.server_connection import ServerConnection
    from odradek.network.server.reactor.baton import Baton

_INT: Final = Struct(">i").unpack_from
_CORRELATION_ID, _CLIENT_ID = 4, 8
"""Their places in a header, which begins with the API's key and version."""


class Successors:
    """Its methods are for the handler of a group. No request above `max_bytes` is a successor."""

    def __init__(self, baton: Baton, max_bytes: int) -> None:
        self._baton = baton
        self._max_bytes = max_bytes

    def peek(self, request: Request, depth: int) -> Request | None:
        """The connection's next request, if it is at hand and fewer than `depth` are unanswered."""
        connection: ServerConnection = request.link
        view, at, offset = connection.ahead, connection.ahead_at + 4, request.body_offset
        if view is None or at > len(view) or not connection.flow.has_room_behind(request, depth):
            return None
        (size,) = _INT(view, at - 4)
        if not offset <= size <= min(self._max_bytes, len(view) - at):
            return None
        frame, earlier, known = view[at : at + size], request.frame, request.header
        if _INT(frame) != _INT(earlier) or frame[_CLIENT_ID:offset] != earlier[_CLIENT_ID:offset]:
            return None
        header = RequestHeader(known.api_key, known.api_version, _INT(frame, _CORRELATION_ID)[0], known.client_id)
        return Request(
            header, request.spec, frame, offset, request.connection, request.responder, connection, request.received_ns
        )

    def start(self, request: Request, successor: Request, release: Callable[[], None]) -> bool:
        """Take what `peek` has just returned; see `Request.read_on` for `release`. False if the baton is lost."""
        me, away, connection = get_ident(), self._baton.away, request.link
        if (was_away := away.pop(me, None)) is None:
            release()
            return False
        connection.flow.read_on(request, 1, release)
        connection.flow.begin(successor)
        connection.ahead_at += 4 + successor.size
        if connection.ahead_at == len(connection.ahead):
            connection.ahead = None
        self._baton.absences += 1
        away[me] = was_away
        return True
