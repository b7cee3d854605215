"""What a connection must pass before its frames are requests: the TLS handshake and SASL authentication."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.connections.authenticator import SessionExpired
from odradek.network.server.connections.flow import CLOSING
from odradek.network.server.requests.request import ServerConnection

if TYPE_CHECKING:
    from odradek.network.protocol.header import RequestHeader
    from odradek.network.server.limits.memory_pool import MemoryPool
    from odradek.network.server.reactor.connection_table import ConnectionTable
    from odradek.network.server.reactor.response_writer import ResponseWriter


class Admission:
    """The part of `RequestReader` that admits or refuses a connection, and counts how often."""

    def __init__(self, table: ConnectionTable, writer: ResponseWriter, memory_pool: MemoryPool | None) -> None:
        self.expired_sessions = 0
        self.authentications = 0
        self.failed_authentications = 0
        self.reauthentications = 0
        self.failed_reauthentications = 0
        self._table = table
        self._writer = writer
        self._memory_pool = memory_pool

    def _handshake(self, connection: ServerConnection) -> None:
        transport = connection.transport
        try:
            transport.handshake()
        except BlockingIOError:
            if transport.wants_write:
                self._table.start_writing(connection)
            return
        except OSError as error:
            self.failed_authentications += 1
            self._table.close(connection, f"failed authentication: {error}")
            return
        if transport.handshake_done:
            self._table.handshake_done(connection)
            self.authentications += connection.authenticator is None
            if transport.principal is not None:
                connection.info.principal = transport.principal

    def _admit(self, connection: ServerConnection, header: RequestHeader, frame: bytes | memoryview, now: int) -> bool:
        """Whether an authenticated connection's request may be served; False when it has been dealt with."""
        authenticator = connection.authenticator
        assert authenticator is not None
        try:
            if authenticator.admits(header, now):
                return True
        except SessionExpired:
            self.expired_sessions += 1
            self._refuse(connection, "session expired")
            return False
        self._authenticate(connection, frame)
        return False

    def _authenticate(self, connection: ServerConnection, frame: bytes | memoryview) -> None:
        self._give_back(connection)
        authenticator = connection.authenticator
        assert authenticator is not None
        if not authenticator.complete and len(frame) > authenticator.max_frame_bytes:
            self._table.close(connection, f"sent {len(frame)} bytes before authentication", logging.WARNING)
            return
        try:
            step = authenticator.receive(memoryview(frame))
        except ProtocolError as error:
            self._table.close(connection, f"failed authentication: {error}", logging.WARNING)
            return
        again = authenticator.reauthenticating
        if step.failed:
            self.failed_reauthentications += again
            self.failed_authentications += not again
            connection.flow.pause(CLOSING)
            self._table.stop_reading(connection)
        elif authenticator.complete:
            self.reauthentications += again
            self.authentications += not again
            self._table.login_done(connection)
            connection.info.principal = authenticator.principal
        if step.delay_ms:
            self._table.loop.call_later(step.delay_ms / 1000, self._send_step, connection, step.answer)
        else:
            self._send_step(connection, step.answer)

    def _send_step(self, connection: ServerConnection, answer: list[Any]) -> None:
        if not connection.closed:
            connection.outbox.extend(answer)
            self._writer.flush(connection)

    def _refuse(self, connection: ServerConnection, reason: str, level: int = logging.WARNING) -> None:
        self._give_back(connection)
        self._table.close_in_order(connection, reason, level)

    def _give_back(self, connection: ServerConnection) -> None:
        """Return to the memory pool the share of a frame that does not become a request."""
        pooled, connection.pooled = connection.pooled, 0
        if pooled and self._memory_pool is not None:
            self._memory_pool.release(pooled)
