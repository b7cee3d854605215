"""From the bytes of a connection to its next request, and that to whoever serves it."""

from __future__ import annotations

import logging
import struct
from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, decode_request_header
from odradek.network.server.connections.flow import MEMORY, OUTPUT
from odradek.network.server.connections.server_connection import KnownHeader, ServerConnection
from odradek.network.server.limits.body_buffers import BodyBuffers
from odradek.network.server.reactor.admission import Admission
from odradek.network.server.reactor.response_writer import has_hung_up
from odradek.network.server.reactor.successors import Successors
from odradek.network.server.reactor.turn import MAX_GROUPED_BYTES, Turn
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import Handler, run_request
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.refusal import unserved
from odradek.network.server.requests.request import Request
from odradek.timer.news import News

if TYPE_CHECKING:
    from odradek.network.server.connections.table import ConnectionTable
    from odradek.network.server.limits.memory_pool import MemoryPool
    from odradek.network.server.reactor.response_writer import ResponseWriter
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.request_reader")

_SCRATCH_BYTES = 64 << 10
_LAZY_BODY_BYTES = 4 << 20
_LAZY_STRANGER_BYTES = 16 << 10
_COALESCE_REQUESTS = 64
_TURN_LARGE_BYTES = 256 << 10
"""The groups run as soon as their large requests exceed this, while the bytes are still in the CPU's cache."""
_API_VERSIONS: Final = int(ApiKey.API_VERSIONS)
_SIZE: Final = struct.Struct(">i").unpack_from
_KEY_BYTES: Final = 2
_KEY: Final = struct.Struct(">h").unpack_from
_START: Final = struct.Struct(">iii").unpack_from  # size, API key and version, correlation id
_CORRELATION_END: Final = 8


class RequestReader(Admission):
    """Reads one processor's connections; used from its thread only.

    Small requests are read with whatever came with them, in one call; a body that has not come in full gets a buffer
    of the announced size and is received straight into it. Pausing is lazy: most clients send nothing before they have
    their answer, so a connection stays registered with the loop until bytes come that may not be read yet.

    Serving a request may raise `Replaced`, after which the state is another thread's: no `finally` may touch it.
    """

    def __init__(
        self,
        table: ConnectionTable,
        writer: ResponseWriter,
        channel: RequestChannel,
        handler: Handler,
        *,
        inline: InlineRule,
        memory_pool: MemoryPool | None,
        clock: Clock,
        max_request_bytes: int,
    ) -> None:
        super().__init__(table, writer, memory_pool)
        self._channel = channel
        self._handler = handler
        self._inline = inline
        self._inline_apis = inline.apis
        self._now = clock.monotonic_ns
        self._unserved = News(clock)
        self._max_request_bytes = max_request_bytes
        self._bodies = BodyBuffers()
        self._scratch = memoryview(bytearray(_SCRATCH_BYTES))
        # A read of up to this many bytes may be served without a look at the limits.
        self._short = 4 + min(_SCRATCH_BYTES, max_request_bytes) if memory_pool is None else 0
        writer.successors = Successors(writer.baton, self._short - 4)
        self._hungry: OrderedDict[ServerConnection, None] = OrderedDict()  # refused by the memory pool
        self._turn = Turn(inline.groups, self.dispatch, writer.baton)
        self._baton = writer.baton
        self._groups = self._turn.groups
        self._joined: ServerConnection | None = None  # its request has joined a group last
        self._large_bytes = 0  # of the requests in the groups that are larger than MAX_GROUPED_BYTES
        self._is_end_due = False
        self._pipelined: list[ServerConnection] = []  # have more to serve or to send once their group has run

    # -- bytes ---------------------------------------------------------------------------------------------------

    def on_readable(self, connection: ServerConnection) -> None:
        """The loop says that bytes have come, or that the peer has closed."""
        self.on_turn([connection])

    def on_turn(self, ready: list[ServerConnection]) -> None:
        """Read every ready connection, then handle the groups of requests that have formed."""
        now = self._now()
        scratch, writer, mark_used = self._scratch, self._writer, self._table.mark_used
        for connection in ready:
            if self._large_bytes > _TURN_LARGE_BYTES:
                self._end_turn()
            known = connection.last_header
            if known is None or connection.flow.pauses or connection.ahead is not None:
                self._read_available(connection)
                continue
            try:
                count = connection.recv_into(scratch)
            except BlockingIOError:
                continue
            except OSError as error:
                self._table.close_lost(connection, error)
                continue
            size, start, correlation_id = _START(scratch)
            if size + 4 == count <= self._short and start == known[0]:
                frame = scratch[4:count].tobytes()
                _, tail, key, version, client_id, spec, offset, group = known
                if frame[_CORRELATION_END:offset] == tail:
                    # Exactly one request with the header of the last one: what `_receive` does, without decoding.
                    connection.last_active_ns = now
                    mark_used(connection)
                    header = RequestHeader(key, version, correlation_id, client_id)
                    request = Request(header, spec, frame, offset, connection.info, writer, connection, now)
                    connection.flow.begin(request)
                    group.append(request)
                    continue
            self._read_available(connection, count)
        self._end_turn()

    def _end_turn(self) -> None:
        """Run the groups. Requests that a connection has sent ahead form the next groups, one at a time."""
        self._run_groups()
        while self._pipelined:
            connections, self._pipelined = self._pipelined, []
            for connection in connections:
                connection.flow.in_service = False
                if self._continue(connection):  # one read a turn, so that other connections get theirs
                    self._table.loop.call_soon(self.resume, connection)
            self._run_groups()

    def take_over(self) -> None:
        """Finish the turn of a thread that has lost the baton."""
        self._pipelined = [connection for connection in self._table if connection.flow.in_service]
        self._turn.finish()
        self._end_turn()

    def _run_groups(self) -> None:
        self._joined, self._large_bytes = None, 0
        self._turn.run()

    def _read_available(self, connection: ServerConnection, count: int = -1) -> None:
        """Read and serve what has come; `count` bytes of it are in the scratch buffer already."""
        if connection.flow.pauses or connection.ahead is not None:
            self._table.stop_reading(connection)  # until `resume`
            if connection.info.on_hang_up and not connection.closed and has_hung_up(connection.fd):
                self._table.note_hang_up(connection)
            return
        connection.last_header = None
        try:
            while True:
                if connection.body is not None:
                    self._read_body(connection, connection.body)
                elif connection.transport.handshake_done:
                    self._take(connection, connection.recv_into(self._scratch) if count < 0 else count)
                    count = -1
                else:
                    self._handshake(connection)
                if not connection.buffers_input or not self._has_more(connection):
                    break
        except BlockingIOError:
            pass
        except OSError as error:
            self._table.close_lost(connection, error)
        except Exception:
            logger.exception("closing %s", connection.info.id)
            self._table.close(connection)

    def resume(self, connection: ServerConnection) -> None:
        """The connection may be read again: first what has been read ahead, then the socket."""
        if connection.flow.pauses or connection.flow.in_service:
            return
        if connection.ahead is not None:
            self._table.touch(connection, self._now())
        if self._continue(connection):
            self._read_available(connection)
        if self._joined is not None and not self._is_end_due:
            # Connections that were answered together are resumed together, and their requests form one group.
            self._is_end_due = True
            self._table.loop.call_soon(self._end_resumed_turn)

    def _end_resumed_turn(self) -> None:
        self._is_end_due = False
        self._end_turn()

    def _continue(self, connection: ServerConnection) -> bool:
        """Serve the bytes at hand. Returns whether the transport has more, which the socket will not announce."""
        try:
            if connection.ahead is not None or connection.flow.unsent:
                self._serve(connection)
        except Exception:
            logger.exception("closing %s", connection.info.id)
            self._table.close(connection)
        if connection.flow.pauses:
            return False
        self._table.start_reading(connection)
        return connection.buffers_input and self._has_more(connection)

    def memory_available(self) -> None:
        """The memory pool has room again: go on with the connections that it refused."""
        pool = self._memory_pool
        for _ in range(len(self._hungry)):
            if pool is None or not pool.would_grant():
                return
            connection, _ = self._hungry.popitem(last=False)
            connection.flow.unpause(MEMORY)
            self.resume(connection)

    def forget(self, connection: ServerConnection) -> None:
        """The connection is closed: give back what was read of it."""
        connection.ahead = connection.body = connection.last_header = None
        pooled, connection.body_pooled = connection.body_pooled, 0
        self._give_back(pooled)
        self._hungry.pop(connection, None)

    def _has_more(self, connection: ServerConnection) -> bool:
        """Whether the transport has bytes that the socket no longer announces, and they may be read now."""
        if connection.flow.pauses or connection.ahead is not None:
            return False
        return connection.transport.handshake_done and connection.has_input()

    def _take(self, connection: ServerConnection, count: int) -> None:
        """Take the bytes just read: a whole small request, several, or the beginning of a large one."""
        scratch = self._scratch
        self._table.touch(connection, self._now())
        is_one = 4 + _KEY_BYTES <= count <= self._short and _SIZE(scratch)[0] == count - 4 and not connection.rest
        if is_one and (not connection.flow.owed or connection.flow.admits(_KEY(scratch, 4)[0])):
            # Exactly one request, which is the rule: none of the cases of `_serve` applies.
            connection.flow.in_service = True
            self._receive(connection, memoryview(bytearray(scratch[4:count])), 0)
            connection.flow.in_service = False
            if self._joined is connection and connection.authenticator is None:
                self._remember_header(connection, connection.flow.owed[-1])
        elif count == 0:
            self._table.close_at_end_of_input(connection)
        elif count > 4 and _SIZE(scratch)[0] > count - 4 and not connection.rest:
            # The beginning of a large request, which goes from here into a buffer of its own.
            connection.ahead = scratch[:count]
            connection.ahead_at = 0
            self._serve(connection)
            if connection.ahead is not None:  # unless it has to wait for memory or for earlier responses
                connection.ahead = memoryview(bytearray(connection.ahead))
            elif connection.body is not None and count == _SCRATCH_BYTES:
                self._read_body(connection, connection.body)  # more is there: no need to be told so
        else:
            data = bytearray(connection.rest)
            data += scratch[:count]
            connection.rest = b""
            connection.ahead = memoryview(data)
            connection.ahead_at = 0
            self._serve(connection)

    def _remember_header(self, connection: ServerConnection, request: Request) -> None:
        header, frame, offset = request.header, request.frame, request.body_offset
        if header.unknown_tags is None:
            connection.last_header = KnownHeader(
                _SIZE(frame)[0], bytes(frame[_CORRELATION_END:offset]), header.api_key, header.api_version,
                header.client_id, request.spec, offset, self._groups[header.api_key],
            )  # fmt: skip

    def _read_body(self, connection: ServerConnection, body: memoryview) -> None:
        """Read into the buffer of the announced size until it is full or the socket is empty."""
        size = len(body)
        filled = connection.filled
        try:
            while filled < size:
                count = connection.recv_into(body[filled:])
                if count == 0:
                    self._table.close_at_end_of_input(connection, f" within a request of {size} bytes", logging.INFO)
                    return
                filled += count
        finally:
            if filled != connection.filled and not connection.closed:
                connection.filled = filled
                self._table.touch(connection, self._now())
        connection.body = None
        pooled, connection.body_pooled = connection.body_pooled, 0
        connection.flow.in_service = True
        self._receive(connection, body, pooled)
        connection.flow.in_service = False

    # -- frames --------------------------------------------------------------------------------------------------

    def _serve(self, connection: ServerConnection) -> None:
        """Serve the whole requests among the bytes read ahead, until one must be waited for."""
        connection.flow.in_service = True
        while self._next_frame(connection) and self._joined is not connection:
            pass
        connection.flow.in_service = False
        if connection.closed:
            return
        if self._joined is connection:
            connection.flow.in_service = True  # its response may wait for the next one
            self._pipelined.append(connection)
            return
        if connection.flow.unsent and not connection.flow.pauses & OUTPUT:
            self._writer.flush(connection)
        if connection.ahead is not None and not connection.flow.pauses:
            # Requests are still at hand: go on in the loop's next round, after its other work.
            self._table.loop.call_soon(self.resume, connection)

    def _next_frame(self, connection: ServerConnection) -> bool:
        """Take the next whole request out of the bytes read ahead; False when there is none or it may not be taken."""
        view, flow = connection.ahead, connection.flow
        if view is None:
            return False
        if len(flow.unsent) >= _COALESCE_REQUESTS:
            self._writer.flush(connection)
        if flow.pauses or (self._table.draining and not connection.is_of_follower):
            return False
        at, end_of_view = connection.ahead_at + 4, len(view)
        if at > end_of_view:
            return self._await_more(connection, view)
        size = _SIZE(view, at - 4)[0]
        end = at + size
        limit, lazy = self._max_request_bytes, _LAZY_BODY_BYTES
        if connection.authenticator is not None and not connection.authenticator.complete:
            limit, lazy = min(limit, connection.authenticator.max_frame_bytes), _LAZY_STRANGER_BYTES
        if not 0 <= size <= limit:
            self._refuse(connection, 0, f"announced a request of {size} bytes, the limit is {limit}")
            return False
        if flow.owed and size >= _KEY_BYTES:  # a shorter frame is refused
            if at + _KEY_BYTES > end_of_view:
                return self._await_more(connection, view)
            if not flow.admits(_KEY(view, at)[0]):
                return False
        pool = self._memory_pool
        pooled = 0
        if pool is not None:
            if not pool.try_allocate(size):
                flow.pause(MEMORY)
                self._table.stop_reading(connection)
                self._hungry[connection] = None
                return False
            pooled = size
        if end <= end_of_view:
            connection.ahead_at = end
            if end == end_of_view:
                connection.ahead = None
            self._receive(connection, view[at:end], pooled)
            return True
        connection.ahead = None
        connection.body = self._bodies.take(size, lazy)
        connection.body_pooled = pooled
        connection.filled = end_of_view - at
        connection.body[: connection.filled] = view[at:]
        return False

    def _await_more(self, connection: ServerConnection, view: memoryview) -> bool:
        """Keep the few bytes that do not yet tell what comes. Returns False, for `_next_frame`."""
        connection.rest = bytes(view[connection.ahead_at :])
        connection.ahead = None
        return False

    # -- requests ------------------------------------------------------------------------------------------------

    def _receive(self, connection: ServerConnection, frame: memoryview, pooled: int) -> None:
        """A whole frame is here: authenticate with it, or make it a request and have it served."""
        now = self._now()
        authenticator = connection.authenticator
        if authenticator is not None and not authenticator.complete:
            self._authenticate(connection, frame, pooled)
            return
        try:
            header, offset = decode_request_header(frame)
        except ProtocolError as error:
            self._refuse(connection, pooled, f"sent a frame of {len(frame)} bytes that is not a valid request: {error}")
            return
        spec = API.get(header.api_key)
        if spec is None or not (
            spec.min_version <= header.api_version <= spec.max_version or header.api_key == _API_VERSIONS
        ):
            served = None if spec is None else (spec.min_version, spec.max_version)
            # A client that is refused comes again and again.
            subject = (connection.address, header.client_id, header.api_key, header.api_version)
            level = logging.ERROR if self._unserved.is_new(subject) else logging.DEBUG
            self._refuse(connection, pooled, unserved(header, served), level)
            return
        if authenticator is not None and not self._admit(connection, header, frame, pooled, now):
            return
        request = Request(header, spec, frame, offset, connection.info, self._writer, connection, now)
        if pooled:
            request.hold(self._memory_pool, pooled)
        connection.flow.begin(request)
        group = self._groups.get(header.api_key)
        if group is not None and connection.info.provisional is None:
            group.append(request)
            self._joined = connection
            if request.size > MAX_GROUPED_BYTES:
                self._large_bytes += request.size
        else:
            self.dispatch(request)

    def dispatch(self, request: Request) -> None:
        """Run a request by itself, here or on the handler pool."""
        channel = self._channel
        if request.header.api_key in self._inline_apis and channel.is_empty() and self._inline.allows(request):
            self._baton.run(self._run_inline, request)
        elif not channel.put(request):
            request.release_buffer()
            request.close_connection()  # the server is shutting down

    def _run_inline(self, request: Request) -> None:
        run_request(request, self._handler, self._now())
