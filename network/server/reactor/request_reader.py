"""From the bytes of a connection to its next request, and that to whoever serves it."""

from __future__ import annotations

import logging
import struct
from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.connections.flow import MEMORY, OUTPUT, SHARE
from odradek.network.server.limits.body_buffers import BodyBuffers
from odradek.network.server.reactor.admission import Admission
from odradek.network.server.reactor.frames import UnservedError, cut_frames, request_in
from odradek.network.server.reactor.response_writer import has_hung_up
from odradek.network.server.reactor.successors import Successors
from odradek.network.server.reactor.turn import MAX_GROUPED_BYTES, Turn
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import Handler, run_request
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.refusal import unserved
from odradek.network.server.requests.request import Request, ServerConnection
from odradek.timer.news import News

if TYPE_CHECKING:
    from odradek.network.protocol.header import RequestHeader
    from odradek.network.server.limits.memory_pool import MemoryPool
    from odradek.network.server.reactor.connection_table import ConnectionTable
    from odradek.network.server.reactor.response_writer import ResponseWriter
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.reactor.request_reader")

_SCRATCH_BYTES = 64 << 10
_SMALL_BYTES = 32 << 10
_LAZY_BODY_BYTES = 4 << 20
_LAZY_STRANGER_BYTES = 16 << 10
_COALESCE_REQUESTS = 64
_TURN_LARGE_BYTES = 256 << 10
"""The groups run as soon as their large requests exceed this, while the bytes are still in the CPU's cache."""
_KEY: Final = struct.Struct(">h").unpack_from
_NO_KEY: Final = -1


class RequestReader(Admission):
    """Reads one processor's connections; used from its thread only.

    Small requests are read with whatever came with them, in one call; a large one that has not come in full gets a
    buffer of the announced size and is received straight into it.

    Pausing is lazy: most clients send nothing before they have their answer, so a connection stays registered with the
    loop until bytes come that may not be read yet.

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
        self._mark_used = table.mark_used
        self._bodies = BodyBuffers()
        self._scratch = memoryview(bytearray(_SCRATCH_BYTES))
        # The memory pool is asked for each frame as soon as it is announced.
        self._small = min(_SMALL_BYTES, max_request_bytes) if memory_pool is None else -1
        writer.successors = Successors(writer.baton, max_request_bytes if memory_pool is None else -1, self._cut_more)
        self._hungry: OrderedDict[ServerConnection, None] = OrderedDict()  # refused by the memory pool
        self._turn = Turn(inline.groups, self._run_alone, writer.baton)
        self._baton = writer.baton
        self._groups = self._turn.groups
        self._large_bytes = 0  # of the requests in the groups that are larger than MAX_GROUPED_BYTES
        self._is_end_due = False
        self._pipelined: list[ServerConnection] = []  # have more to serve or to send once their group has run

    # -- turns ---------------------------------------------------------------------------------------------------

    def on_readable(self, connection: ServerConnection) -> None:
        """Read a connection on which bytes have arrived, or whose peer has closed."""
        self.on_turn([connection])

    def on_turn(self, ready: list[ServerConnection]) -> None:
        """Read every ready connection, then handle the groups of requests that have formed."""
        now = self._now()
        for connection in ready:
            if self._large_bytes > _TURN_LARGE_BYTES:
                self._end_turn()
                now = self._now()
            self._read(connection, now)
        self._end_turn()

    def _end_turn(self) -> None:
        """Run the groups. Requests that a connection has sent ahead form the next groups, one at a time."""
        while True:
            self._large_bytes = 0
            self._turn.run()
            if not self._pipelined:
                return
            connections, self._pipelined = self._pipelined, []
            for connection in connections:
                connection.flow.in_service = False
                if self._continue(connection):  # one read a turn, so that other connections get theirs
                    self._table.loop.call_soon(self.resume, connection)

    def take_over(self) -> None:
        """Finish the turn of a thread that has lost the baton."""
        self._pipelined = [connection for connection in self._table if connection.flow.in_service]
        self._turn.finish()
        self._end_turn()

    def resume(self, connection: ServerConnection) -> None:
        """Read a connection again unless it is paused: first what has been read ahead, then the socket."""
        if connection.flow.pauses or connection.flow.in_service:
            return
        if connection.ahead:
            self._table.touch(connection, self._now())
        if self._continue(connection):
            self._read(connection, self._now())
        if not self._is_end_due and any(self._groups.values()):
            # Connections that were answered together are resumed together, and their requests form one group.
            self._is_end_due = True
            self._table.loop.call_soon(self._end_resumed_turn)

    def _end_resumed_turn(self) -> None:
        self._is_end_due = False
        self._end_turn()

    def _continue(self, connection: ServerConnection) -> bool:
        """Serve the bytes at hand. Returns whether the transport has more, which the socket will not announce."""
        try:
            if connection.ahead or connection.flow.unsent:
                self._serve(connection, self._now())
        except Exception:
            logger.exception("closing %s", connection.info.id)
            self._table.close(connection)
        if connection.flow.pauses:
            return False
        self._table.start_reading(connection)
        return connection.buffers_input and self._has_more(connection)

    def memory_available(self) -> None:
        """Go on with the connections that the memory pool refused, now that it has room again."""
        pool = self._memory_pool
        for _ in range(len(self._hungry)):
            if pool is None or not pool.would_grant():
                return
            connection, _ = self._hungry.popitem(last=False)
            connection.flow.unpause(MEMORY)
            self.resume(connection)

    def forget(self, connection: ServerConnection) -> None:
        """Give back what was read of a closed connection."""
        connection.ahead, connection.rest = [], b""
        connection.body = connection.last_header = None
        self._give_back(connection)
        self._hungry.pop(connection, None)

    # -- bytes ---------------------------------------------------------------------------------------------------

    def _read(self, connection: ServerConnection, now: int) -> None:
        """Read and serve what has come."""
        if connection.flow.pauses or connection.ahead:
            self._table.stop_reading(connection)  # until `resume`
            if connection.info.on_hang_up and not connection.closed and has_hung_up(connection.fd):
                self._table.note_hang_up(connection)
            return
        try:
            while True:
                if connection.body is not None:
                    self._read_body(connection, connection.body)
                elif not connection.transport.handshake_done:
                    self._handshake(connection)
                elif count := connection.recv_into(self._scratch):
                    connection.bytes_in += count
                    connection.last_active_ns = now
                    self._mark_used(connection)
                    small = self._small if connection.authenticator is None else self._small_for(connection)
                    data = self._scratch[:count]
                    if connection.rest:
                        data = memoryview(connection.rest + data)
                    connection.ahead, connection.rest = cut_frames(data, small)
                    self._serve(connection, now)
                    if count == _SCRATCH_BYTES and connection.body is not None:
                        continue  # more is there: no need to be told so
                else:
                    self._close_at_end(connection, is_within_request=len(connection.rest) >= 4)
                if not connection.buffers_input or not self._has_more(connection):
                    return
        except BlockingIOError:
            pass
        except OSError as error:
            self._table.close_lost(connection, error)
        except Exception:
            logger.exception("closing %s", connection.info.id)
            self._table.close(connection)

    def _small_for(self, connection: ServerConnection) -> int:
        return min(self._small, self._limits_of(connection)[0])

    def _limits_of(self, connection: ServerConnection) -> tuple[int, int]:
        """The largest frame that it may send, and the size from which a buffer is allocated lazily."""
        authenticator = connection.authenticator
        if authenticator is None or authenticator.complete:
            return self._max_request_bytes, _LAZY_BODY_BYTES
        return min(self._max_request_bytes, authenticator.max_frame_bytes), _LAZY_STRANGER_BYTES

    def _has_more(self, connection: ServerConnection) -> bool:
        """Whether the transport has bytes that the socket no longer announces, and they may be read now."""
        if connection.flow.pauses or connection.ahead:
            return False
        return connection.transport.handshake_done and connection.has_input()

    def _read_body(self, connection: ServerConnection, body: memoryview) -> None:
        """Read into the buffer of the announced size until it is full or the socket is empty."""
        while connection.filled < len(body):
            count = connection.recv_into(body[connection.filled :])
            if count == 0:
                self._close_at_end(connection, is_within_request=True)
                return
            connection.filled += count
            connection.bytes_in += count
            self._table.touch(connection, self._now())
        connection.body = None
        connection.ahead = [(len(body), body)]
        self._serve(connection, connection.last_active_ns)

    def _close_at_end(self, connection: ServerConnection, *, is_within_request: bool) -> None:
        if is_within_request:
            size = int.from_bytes(connection.rest[:4]) if connection.body is None else len(connection.body)
            self._table.close_at_end_of_input(connection, f" within a request of {size} bytes", logging.INFO)
        else:
            self._table.close_at_end_of_input(connection)

    # -- frames --------------------------------------------------------------------------------------------------

    def _serve(self, connection: ServerConnection, now: int) -> None:
        """Start the frames at hand, until one must be waited for or has joined a group."""
        flow, ahead = connection.flow, connection.ahead
        flow.in_service = True
        while ahead and not flow.pauses:
            size, frame = ahead[0]
            if not self._may_start(connection, size, frame):
                break
            del ahead[0]
            if connection.rest and not ahead:
                self._cut_more(connection)
            if len(frame) < size:
                connection.body = self._bodies.take(size, self._limits_of(connection)[1])
                connection.body[: len(frame)] = frame
                connection.filled = len(frame)
            elif self._start(connection, frame, now):
                if ahead or flow.unsent:
                    self._pipelined.append(connection)  # its response may wait for the next one
                else:
                    flow.in_service = False
                return
            if len(flow.unsent) >= _COALESCE_REQUESTS:
                self._writer.flush(connection)
        flow.in_service = False
        if flow.unsent and not flow.pauses & OUTPUT:
            self._writer.flush(connection)
        if ahead and not flow.pauses:
            # Requests are still at hand: go on in the loop's next round, after its other work.
            self._table.loop.call_soon(self.resume, connection)

    def _cut_more(self, connection: ServerConnection) -> None:
        """Cut the frames that follow the last one of `connection.ahead`, and let other connections go before them."""
        frames, connection.rest = cut_frames(memoryview(connection.rest), self._small_for(connection))
        if frames:
            connection.ahead += frames
            connection.flow.pause(SHARE)
            self._table.loop.call_soon(self._give_next_share, connection)

    def _give_next_share(self, connection: ServerConnection) -> None:
        connection.flow.unpause(SHARE)
        self.resume(connection)

    def _may_start(self, connection: ServerConnection, size: int, frame: bytes | memoryview) -> bool:
        """Whether a frame is within the limits, and it is its turn. It then has its share of the memory pool."""
        if self._table.draining and not connection.is_of_follower:
            return False
        limit = self._max_request_bytes if connection.authenticator is None else self._limits_of(connection)[0]
        if not 0 <= size <= limit:
            self._refuse(connection, f"announced a request of {size} bytes, the limit is {limit}")
            return False
        flow = connection.flow
        if flow.owed and not flow.admits(_KEY(frame)[0] if len(frame) >= 2 else _NO_KEY):
            return False
        if self._memory_pool is not None and not connection.pooled:
            if not self._memory_pool.try_allocate(size):
                flow.pause(MEMORY)
                self._table.stop_reading(connection)
                self._hungry[connection] = None
                return False
            connection.pooled = size
        return True

    # -- requests ------------------------------------------------------------------------------------------------

    def _start(self, connection: ServerConnection, frame: bytes | memoryview, now: int) -> bool:
        """Authenticate with a whole frame, or have it served as a request. Returns whether it has joined a group."""
        authenticator = connection.authenticator
        if authenticator is not None and not authenticator.complete:
            self._authenticate(connection, frame)
            return False
        try:
            request = request_in(frame, connection, self._writer, now)
        except UnservedError as error:
            self._refuse_unserved(connection, error.header)
            return False
        except ProtocolError as error:
            self._refuse(connection, f"sent a frame of {len(frame)} bytes that is not a valid request: {error}")
            return False
        if authenticator is not None and not self._admit(connection, request.header, frame, now):
            return False
        if connection.pooled:
            request.hold(self._memory_pool, connection.pooled)
            connection.pooled = 0
        connection.flow.begin(request)
        group = self._groups.get(request.header.api_key)
        if group is None:
            self._run_alone(request)
            return False
        group.append(request)
        if request.size > MAX_GROUPED_BYTES:
            self._large_bytes += request.size
        return True

    def _refuse_unserved(self, connection: ServerConnection, header: RequestHeader) -> None:
        spec = API.get(header.api_key)
        served = None if spec is None else (spec.min_version, spec.max_version)
        # A client that is refused comes again and again.
        subject = (connection.address, header.client_id, header.api_key, header.api_version)
        level = logging.ERROR if self._unserved.is_new(subject) else logging.DEBUG
        self._refuse(connection, unserved(header, served), level)

    def dispatch(self, request: Request) -> None:
        """Serve a request that has waited. One from a group stays on the event loop."""
        group = self._groups.get(request.header.api_key)
        if group is None or request.handler is not None:
            self._run_alone(request)
            return
        if request.dequeued_ns or request.used_ns or request.held is not None:  # a quota must not count the wait
            request.begin_pass(self._now())
        group.append(request)
        self._end_turn()

    def _run_alone(self, request: Request) -> None:
        """Run a request by itself, here or on the handler pool."""
        channel = self._channel
        if request.header.api_key in self._inline_apis and channel.is_empty() and self._inline.allows(request):
            self._baton.run(self._run_inline, request)
        elif not channel.put(request):
            request.release_buffer()
            request.close_connection()  # the server is shutting down

    def _run_inline(self, request: Request) -> None:
        run_request(request, self._handler, self._now())
