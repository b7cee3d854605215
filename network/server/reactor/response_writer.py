"""Responses on their way out, and what follows when one is out."""

from __future__ import annotations

import logging
import select
import socket
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from operator import call
from threading import get_ident
from typing import TYPE_CHECKING, Any, Final

from odradek.network.protocol.file_range import FileRange, release_parts
from odradek.network.server.connections.flow import CLOSING, OUTPUT, THROTTLED
from odradek.network.server.connections.outbox import COLD, DONE, ShortFile, read_small_ranges
from odradek.network.server.connections.server_connection import ServerConnection
from odradek.network.server.reactor.baton import Baton, Replaced
from odradek.network.server.requests.request import (
    AGAIN,
    CLOSE_CONNECTION,
    CLOSE_LATER,
    NO_OP,
    READ_ON,
    RESUME,
    SEND,
    START_THROTTLING,
    STEP,
)
from odradek.platform.disk import awaited, read_through

if TYPE_CHECKING:
    from odradek.network.server.connections.table import ConnectionTable
    from odradek.network.server.reactor.successors import Successors
    from odradek.network.server.requests.metrics import RequestMetrics
    from odradek.network.server.requests.request import Request
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.response_writer")

_SHORT = 1024
_ENDINGS: Final = frozenset({SEND, NO_OP, CLOSE_CONNECTION})
_HUNG_UP = getattr(select, "POLLRDHUP", None)


class ResponseWriter:
    """Writes the responses of one processor's connections.

    `respond` may be called from any thread: a response produced on the processor's own thread is written at once, any
    other is queued and `wake` is called. The queue holds a few entries at most for each request that is owed a
    response.
    Everything else runs on the processor's thread.
    """

    def __init__(
        self,
        table: ConnectionTable,
        request_metrics: RequestMetrics,
        cold_reads: ThreadPoolExecutor,
        clock: Clock,
        wake: Callable[[], None],
    ) -> None:
        self.resume: Callable[[ServerConnection], None]
        """Goes on reading from a connection; set by the processor."""
        self.dispatch: Callable[[Request], None]
        """Set by the processor too."""
        self.successors: Successors
        """The reader sets this."""
        self.baton = Baton()
        self._table = table
        self._metrics = request_metrics
        self._record = request_metrics.record
        self._cold_reads = cold_reads
        self.now_ns = clock.monotonic_ns
        self._wake = wake
        self._queue: deque[tuple[Request, int, Any]] = deque()
        self._stopped = False

    @property
    def thread_id(self) -> int:
        """The processor's thread."""
        return self.baton.holder

    @thread_id.setter
    def thread_id(self, thread_id: int) -> None:
        self.baton.holder = thread_id

    def __len__(self) -> int:
        """Responses that wait for the processor."""
        return len(self._queue)

    def respond(self, request: Request, kind: int, payload: Any) -> None:
        """Take a response or a throttle marker for a request of this processor."""
        me, baton = get_ident(), self.baton
        was_away = baton.away.pop(me, None)
        if kind != AGAIN and (was_away or me == baton.holder):
            try:
                if kind == STEP:
                    baton.steps.append(payload)
                else:
                    self._deliver(request, kind, payload, request.response_ready_ns)
            except Replaced:
                if not was_away:
                    raise
                was_away = None  # the handler goes on, and finds out when it is done
            finally:
                if was_away:
                    baton.away[me] = was_away
            return
        if was_away:
            baton.away[me] = was_away
        self._queue.append((request, kind, payload))
        if self._stopped:
            self.discard()
        else:
            self._wake()

    def respond_group(self, requests: list[Request], frames: list[bytes], error_codes: tuple[int, ...]) -> None:
        """Answer requests of one turn and API with encoded frames. One reading of the clock serves them all."""
        me, baton = get_ident(), self.baton
        was_away = baton.away.pop(me, None)
        try:
            others = self._send_group(requests, frames, error_codes, was_away is not None or me == baton.holder)
        finally:
            if was_away:
                baton.away[me] = was_away
        for request, frame in others:
            self.respond(request, SEND, [frame])

    def _send_group(
        self, requests: list[Request], frames: list[bytes], error_codes: tuple[int, ...], is_here: bool
    ) -> list[tuple[Request, bytes]]:
        """Send the frames that need nothing but a write. Returns the others."""
        now = self.now_ns()
        is_here = is_here and not self._metrics.is_logging
        sent_requests, others = [], []
        for request, frame in zip(requests, frames):  # noqa: B905  (the keyword makes the call several times slower)
            connection: ServerConnection = request.link
            request.response_ready_ns = now
            if is_here and connection.flow.settles_alone(request):
                try:
                    sent = connection.send(frame)
                except OSError:  # the flush deals with it
                    sent = 0
                if sent == len(frame):
                    sent_requests.append(request)
                    if not connection.reading or connection.ahead is not None or connection.buffers_input:
                        self.answered(connection)
                    continue
                connection.flow.unsent.append(request)
                connection.outbox.extend([frame[sent:]])
                self._table.loop.call_soon(self._flush_unsent, connection)
            else:
                others.append((request, frame))
            request.dequeued_ns = request.dequeued_ns or request.received_ns
            request.response_dequeued_ns = now
            request.error_codes = error_codes
        if sent_requests:
            self._metrics.record_group(sent_requests, error_codes, now, self.now_ns())
        return others

    def is_gone(self, request: Request) -> bool:
        """From any thread. While a request is in service its connection is not read, so the system is asked."""
        connection: ServerConnection = request.link
        # Should it be closed right now, and its number be another's, then the next to ask will know.
        return connection.closed or has_hung_up(connection.fd)

    def deliver_queued(self) -> None:
        """Write every response that waits now."""
        queue = self._queue
        for _ in range(len(queue)):
            request, kind, payload = queue.popleft()
            self._deliver(request, kind, payload, self.now_ns())

    def stop(self) -> None:
        """From now on responses are dropped."""
        self._stopped = True
        self.discard()

    def discard(self) -> None:
        while True:
            try:
                request, kind, payload = self._queue.popleft()
            except IndexError:
                return
            if kind == SEND:
                release_parts(payload)
            elif kind == READ_ON:
                _, release = payload
                release()
            request.link.flow.release(request)

    # -- one response --------------------------------------------------------------------------------------------

    def _deliver(self, request: Request, kind: int, payload: Any, taken_ns: int) -> None:
        connection: ServerConnection = request.link
        try:
            if kind in _ENDINGS:
                request.response_dequeued_ns = taken_ns
                if not connection.is_lent and connection.flow.settles(request):
                    self._end(connection, request, kind, payload)
                    if connection.flow.owed:
                        self._end_due(connection)
                elif not connection.flow.keeps((request, kind, payload)):
                    self._drop(request, kind, payload)
            elif kind == READ_ON:
                connection.flow.read_on(request, *payload)
                self.answered(connection)
            elif kind in (RESUME, STEP):
                # Also if the connection has closed, as a request in the handler pool continues.
                self.baton.run(call, payload)
            elif kind == AGAIN:
                self.dispatch(request)
            elif kind == CLOSE_LATER:
                self._table.loop.call_later(payload / 1000, self._end_input, connection)
            elif kind == START_THROTTLING and not connection.closed:
                self._throttle(connection, payload)
        except Exception:
            logger.exception("closing %s: a response could not be delivered", connection.info.id)
            self._table.close(connection)

    def _end_due(self, connection: ServerConnection) -> None:
        """Send the responses that have waited for an earlier one."""
        while (answer := connection.flow.next_due()) is not None:
            request, kind, payload = answer
            request.response_dequeued_ns = self.now_ns()
            self._end(connection, request, kind, payload)

    def _end(self, connection: ServerConnection, request: Request, kind: int, payload: Any) -> None:
        """It is this request's turn."""
        if kind == SEND:
            self._send(connection, request, payload)
            return
        self._record(request, request.response_dequeued_ns)
        if kind == NO_OP:
            self.answered(connection)
        else:
            self._abandon(connection)  # no response may follow a missing one
            logger.debug("connection %s: closed instead of a response", connection.info.id)
            self.flush(connection)

    def _send(self, connection: ServerConnection, request: Request, parts: list[Any]) -> None:
        flow = connection.flow
        if len(parts) > 1:
            parts = self._lend(connection, read_small_ranges, parts, partial(self._send_late, connection, request))
            if isinstance(parts, Exception):
                raise parts
        single = len(parts) == 1
        # Short responses go out together if more are owed, or if the serving loop has more requests at hand.
        has_more = flow.owed or (connection.ahead is not None and flow.in_service)
        together = has_more and single and len(parts[0]) <= _SHORT
        if single and not together and not flow.unsent:
            try:
                sent = connection.send(parts[0])
            except BlockingIOError:
                sent = 0
            except OSError as error:
                self._record(request, self.now_ns())
                self._table.close_lost(connection, error, " while responding")
                return
            if sent == len(parts[0]):
                self._record(request, self.now_ns())
                self.answered(connection)
                return
            parts = [memoryview(parts[0])[sent:]]
        flow.unsent.append(request)
        connection.outbox.extend(parts)
        if not together:
            self.flush(connection)
        elif flow.owed and len(flow.unsent) == 1:
            self._table.loop.call_soon(self._flush_unsent, connection)

    def _send_late(self, connection: ServerConnection, request: Request, parts: list[Any] | Exception) -> None:
        connection.flow.unsent.append(request)
        if not isinstance(parts, Exception):
            connection.outbox.extend(parts)
        self._go_on(connection, parts)

    def _drop(self, request: Request, kind: int, payload: Any) -> None:
        """A response for a connection that is gone."""
        request.link.flow.release(request)
        if kind == SEND:
            release_parts(payload)
        self._count_dropped(request)
        logger.debug("dropped a response to %s, which is gone", request.connection.id)

    def forget(self, connection: ServerConnection) -> None:
        """The connection is closed: its answers are not written any more."""
        if not connection.is_lent:
            connection.outbox.clear(keep=connection.warming)
        self._abandon(connection)
        for request in connection.flow.unsent:
            self._count_dropped(request)
        connection.flow.unsent.clear()

    def _abandon(self, connection: ServerConnection) -> None:
        for answer in connection.flow.close():
            self._drop(*answer)

    def _count_dropped(self, request: Request) -> None:
        now = self.now_ns()
        if not request.response_dequeued_ns:
            request.response_dequeued_ns = now
        self._record(request, now)

    # -- writing -------------------------------------------------------------------------------------------------

    def flush(self, connection: ServerConnection) -> None:
        """Write what the connection has to send, as far as the peer takes it."""
        if connection.is_lent or connection.warming is not None:  # `_go_on` or `_warmed` will flush
            return
        status = self._lend(connection, connection.outbox.write, connection.transport, partial(self._go_on, connection))
        if isinstance(status, Exception):
            self._close_after(connection, status)
            return
        flow = connection.flow
        if status == DONE:
            flow.unpause(OUTPUT)
            self._table.stop_writing(connection)
            if flow.unsent:
                now = self.now_ns()
                for request in flow.unsent:
                    self._record(request, now)
                flow.unsent.clear()
            self.answered(connection)
            return
        flow.pause(OUTPUT)
        if status == COLD:
            self._table.stop_writing(connection)
            self._warm(connection)
        else:
            self._table.start_writing(connection)

    def _flush_unsent(self, connection: ServerConnection) -> None:
        if connection.flow.unsent:
            self.flush(connection)

    def _close_after(self, connection: ServerConnection, error: Exception) -> None:
        if isinstance(error, ShortFile):
            self._table.close(connection, str(error), logging.ERROR)
        elif isinstance(error, OSError):
            self._table.close_lost(connection, error, " while responding")
        else:
            logger.error("closing %s: cannot read the data for its response", connection.info.id, exc_info=error)
            self._table.close(connection)

    def on_writable(self, connection: ServerConnection) -> None:
        """The loop says that the socket takes bytes again."""
        if not connection.transport.handshake_done:
            self._table.stop_writing(connection)
            self._table.on_readable(connection)
            return
        self._table.touch(connection, self.now_ns())
        self.flush(connection)

    def answered(self, connection: ServerConnection) -> None:
        """The connection's flow has moved: read on if it allows that, or close after the last response."""
        flow = connection.flow
        if flow.pauses or flow.in_service:
            if flow.pauses & CLOSING and not (flow.owed or flow.unsent):
                self._table.close(connection)
            return
        if connection.ahead is not None or (connection.buffers_input and connection.has_input()):
            # Not from here: this may run inside the handler of another connection's request.
            self._table.loop.call_soon(self.resume, connection)
        elif not connection.reading:
            self._table.start_reading(connection)

    def _end_input(self, connection: ServerConnection) -> None:
        if connection.is_lent:  # another thread uses its transport
            self._table.close(connection, "closed for an earlier request", logging.DEBUG)
        elif not connection.closed:
            connection.end_input()
            self.resume(connection)

    def _throttle(self, connection: ServerConnection, delay_ms: int) -> None:
        """If a new quota finds several requests under way, the last one's delay accounts for them all."""
        if connection.throttle is not None:
            connection.throttle.cancel()
        connection.flow.pause(THROTTLED)
        connection.throttle = self._table.loop.call_later(delay_ms / 1000, self._throttle_ended, connection)

    def _throttle_ended(self, connection: ServerConnection) -> None:
        connection.throttle = None
        connection.flow.unpause(THROTTLED)
        self.answered(connection)

    # -- files that do not respond -------------------------------------------------------------------------------

    def _lend(
        self, connection: ServerConnection, work: Callable[[Any], Any], argument: Any, late: Callable[[Any], None]
    ) -> Any:
        """Be away with the connection for `work`, which reads files. Returns its result or its exception.

        A thread that loses the baton meanwhile has its successor call `late` with that, and raises `Replaced`.
        """
        me, baton = get_ident(), self.baton
        baton.absences += 1
        baton.away[me] = connection
        try:
            outcome = work(argument)
        except Exception as error:
            outcome = error
        if baton.away.pop(me, None) is None:
            self._call(late, outcome)
            raise Replaced
        return outcome

    def note_lent(self, connection: ServerConnection) -> None:
        connection.is_lent = True
        connection.flow.pause(OUTPUT)
        self._table.stop_writing(connection)

    def _go_on(self, connection: ServerConnection, outcome: object) -> None:
        """A lent connection is back."""
        connection.is_lent = False
        if connection.closed:
            self.forget(connection)
            self._table.release(connection)
        elif isinstance(outcome, Exception):
            self._close_after(connection, outcome)
        else:
            self.flush(connection)
            self._end_due(connection)

    # -- cold file ranges ----------------------------------------------------------------------------------------

    def _warm(self, connection: ServerConnection) -> None:
        """Read the next file bytes into the page cache on another thread; the loop does not wait for a disk."""
        file_range, position, size = connection.outbox.cold()
        connection.warming = file_range
        future = self._cold_reads.submit(awaited()(read_through), file_range.fd, position, size)
        future.add_done_callback(lambda done: self._call(self._warmed, connection, file_range, done))

    def _warmed(self, connection: ServerConnection, file_range: FileRange, done: Future[None]) -> None:
        connection.warming = None
        if connection.closed:
            file_range.release()  # the close left it to us
            return
        error = done.exception()
        if error is not None:
            self._table.close(connection, f"cannot read the requested data: {error}", logging.ERROR)
            return
        connection.outbox.warmed()
        self.flush(connection)

    def _call(self, function: Callable[..., None], *arguments: Any) -> None:
        try:
            self._table.loop.call_soon_threadsafe(function, *arguments)
        except RuntimeError:  # the loop is closed, and with it the connection
            function(*arguments)


def has_hung_up(fd: int) -> bool:
    """Whether the peer has closed the connection, or at least its half of it, whatever bytes still wait before that.
    Other systems than Linux tell only when no bytes wait."""
    if _HUNG_UP is not None:
        poll = select.poll()
        poll.register(fd, _HUNG_UP)
        return bool(poll.poll(0))
    try:
        borrowed = socket.socket(fileno=fd)
        try:
            return not borrowed.recv(1, socket.MSG_PEEK | getattr(socket, "MSG_DONTWAIT", 0))
        finally:
            borrowed.detach()
    except OSError as error:
        return not isinstance(error, BlockingIOError | TimeoutError)
