"""Responses on their way out, and what follows when one is out."""

from __future__ import annotations

import logging
import select
import socket
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from operator import call
from threading import get_ident, local
from typing import TYPE_CHECKING, Any, Protocol, cast

from odradek.network.protocol.file_range import FileRange, release_parts
from odradek.network.server.connections.flow import CLOSING, OUTPUT, THROTTLED, Answer
from odradek.network.server.connections.outbox import COLD, DONE, ShortFile, read_small_ranges
from odradek.network.server.reactor.baton import Baton, Replaced
from odradek.network.server.requests.request import ServerConnection
from odradek.platform.disk import awaited, read_through

if TYPE_CHECKING:
    from odradek.network.server.reactor.connection_table import ConnectionTable
    from odradek.network.server.reactor.successors import Successors
    from odradek.network.server.requests.metrics import RequestMetrics
    from odradek.network.server.requests.request import Request
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.reactor.response_writer")

_SHORT = 1024
_this_thread = local()
_HUNG_UP = getattr(select, "POLLRDHUP", None)


class Reading(Protocol):
    """What a writer needs of the reader of its connections."""

    def resume(self, connection: ServerConnection) -> None:
        """Go on reading from a connection."""

    def dispatch(self, request: Request) -> None:
        """Serve a request that has been read."""


class ResponseWriter:
    """Writes the responses of one processor's connections.

    The methods of `Responder` may be called from any thread. On the processor's own they act at once. Any other queues
    the work and calls `wake`; the queue holds a few entries at most for each request that is owed a response.
    Everything else runs on the processor's thread, or on one that has borrowed its loop.
    """

    def __init__(
        self,
        table: ConnectionTable,
        reading: Reading,
        request_metrics: RequestMetrics,
        cold_reads: ThreadPoolExecutor,
        clock: Clock,
        wake: Callable[[], None],
    ) -> None:
        self.successors: Successors
        """The reader sets this."""
        self.baton = Baton()
        self._table = table
        self._reading = reading
        self._metrics = request_metrics
        self._cold_reads = cold_reads
        self.now_ns = clock.monotonic_ns
        self._wake = wake
        self._queue: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        # These two are not local to `_send`, so that a thread that takes over finds them.
        self._due: deque[Answer[Request]] = deque()
        self._ended: list[Request] = []  # for the metrics
        self._stopped = False

    @property
    def thread_id(self) -> int:
        """The processor's thread, which sets this itself."""
        return self.baton.holder

    @thread_id.setter
    def thread_id(self, thread_id: int) -> None:
        self.baton.holder = thread_id

    def __len__(self) -> int:
        """Responses that wait for the processor."""
        return len(self._queue)

    # -- from any thread -----------------------------------------------------------------------------------------

    def send(self, requests: list[Request], frames: Sequence[list[Any] | None], error_codes: Sequence[int]) -> None:
        now = self.now_ns()
        for request in requests:
            request.response_ready_ns = now
            request.error_codes = error_codes
        answers = zip(requests, frames)  # noqa: B905  (the keyword makes the call several times slower)
        if not self._borrows_loop(frames):
            self._on_loop(self._send, answers)
            return
        try:
            self._send(answers)
        finally:
            if self._table.loop.has_calls_due:
                self._wake()
            self.baton.awake.release()

    def _borrows_loop(self, frames: Sequence[list[Any] | None]) -> bool:
        """Acquire the baton's `awake` if this thread may send in the place of a waiting loop, and spare it a wake-up.

        A write passes between the processors of the clients' and the brokers' listener twice. Other threads may hold
        locks that the closing of a connection needs, and nobody could take over from a borrower that reads a file.
        """
        if not self.baton.awake.acquire(False):
            return False
        is_next = not self._queue and not self._due
        if is_next and hasattr(_this_thread, "is_processor") and all(each and len(each) == 1 for each in frames):
            return True
        self.baton.awake.release()
        return False

    def close_later(self, request: Request, delay_ms: int) -> None:
        self._on_loop(self._table.loop.call_later, delay_ms / 1000, self._end_input, request.link)

    def read_on(self, request: Request, depth: int, release: Callable[[], None]) -> None:
        self._on_loop(self._read_on, request, depth, release)

    def start_throttle(self, request: Request, delay_ms: int) -> None:
        self._on_loop(self._throttle, request.link, delay_ms)

    def continue_in_turn(self, request: Request, work: Callable[[], None]) -> None:
        me, away = get_ident(), self.baton.away
        if was_away := away.pop(me, None):
            self.baton.steps.append(work)
            away[me] = was_away
        else:  # the turn is another thread's now
            self._on_loop(self._run, request, work)

    def dispatch_again(self, request: Request) -> None:
        self._enqueue(self._run, (request, None))  # never within the handler that asks for it

    def is_gone(self, request: Request) -> bool:
        """Whether the request's connection is closed, or its peer has hung up. Any thread may call this.

        While a request is in service its connection is not read, so the system is asked.
        """
        connection = request.link
        # Should it be closed right now, and its number be another's, then the next to ask will know.
        return connection.closed or has_hung_up(connection.fd)

    def _on_loop(self, work: Callable[..., object], *arguments: Any) -> None:
        """Do it now if this thread has the baton, or is away and can take it back for so long. Else queue it."""
        me, away = get_ident(), self.baton.away
        was_away = away.pop(me, None)
        if was_away is None and me != self.baton.holder:
            self._enqueue(work, arguments)
            return
        try:
            work(*arguments)
        except Replaced:
            if not was_away:
                raise
            was_away = None  # the handler goes on, and finds out when it is done
        finally:
            if was_away:
                away[me] = was_away

    def _enqueue(self, work: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self._queue.append((work, arguments))
        if self._stopped:
            self._discard()
        else:
            self._wake()

    def stop(self) -> None:
        """Drop the queued responses, and all that come later."""
        self._stopped = True
        self._discard()

    def _discard(self) -> None:
        while True:
            try:
                work, arguments = self._queue.popleft()
            except IndexError:
                return
            if work == self._send:
                for request, parts in arguments[0]:
                    request.link.flow.release(request)
                    release_parts(parts or [])
            elif work == self._read_on:
                arguments[2]()

    # -- on the processor's thread -------------------------------------------------------------------------------

    def deliver_queued(self) -> None:
        """Do what other threads have queued, after what a thread that lost the baton has left."""
        if self._due or self._ended:
            self._send(())
        queue = self._queue
        for _ in range(len(queue)):
            work, arguments = queue.popleft()
            try:
                work(*arguments)
            except Exception:
                logger.exception("cannot do what another thread has queued")

    def _send(self, answers: Iterable[Answer[Request]]) -> None:
        """Write each response whose turn it is, and keep the others. What the socket leaves goes to the outbox."""
        due, now = self._due, self.now_ns()
        due.extend(answers)
        while due:
            request, parts = due.popleft()
            request.response_dequeued_ns = now
            connection = request.link
            flow = connection.flow
            try:
                if connection.is_lent or not flow.settles(request):
                    if not flow.keeps((request, parts)):
                        self._drop(request, parts)
                    continue
                if flow.owed and parts is not None and (answer := flow.next_due()):
                    due.appendleft(answer)
                if not parts:
                    self._end_without_bytes(connection, request, closes=parts is None)
                    continue
                if len(parts) > 1:
                    parts = self._with_small_ranges(connection, request, parts)
                if len(parts) == 1:
                    data = parts[0]
                    # Short responses go out together if more are owed, or if the reader has more requests at hand.
                    if (flow.owed or (flow.in_service and connection.ahead)) and len(data) <= _SHORT:
                        self._keep_for_flush(connection, request, parts)
                        continue
                    if not flow.unsent:
                        try:
                            sent = connection.send(data)
                        except BlockingIOError:
                            sent = 0
                        connection.bytes_out += sent
                        if sent == len(data):
                            self._ended.append(request)
                            if connection.ahead or connection.buffers_input or not connection.reading:
                                self.answered(connection)
                            continue
                        parts = [memoryview(data)[sent:]]
            except Exception as error:
                self._ended.append(request)
                self._close_after(connection, error)
                continue
            flow.unsent.append(request)
            connection.outbox.extend(parts)
            self.flush(connection)
        if self._ended:
            self._record([])

    def _record(self, requests: list[Request]) -> None:
        """Record finished requests in the metrics, after those that have ended before them."""
        ended, self._ended = self._ended + requests, []
        self._metrics.record(ended, self.now_ns())

    def _end_without_bytes(self, connection: ServerConnection, request: Request, *, closes: bool) -> None:
        self._ended.append(request)
        if closes:
            self._abandon(connection)  # no response may follow a missing one
            logger.debug("connection %s: closed instead of a response", connection.info.id)
            self.flush(connection)
        else:
            self.answered(connection)

    def _keep_for_flush(self, connection: ServerConnection, request: Request, parts: list[Any]) -> None:
        flow = connection.flow
        flow.unsent.append(request)
        connection.outbox.extend(parts)
        if flow.owed and len(flow.unsent) == 1:  # else the reader flushes
            self._table.loop.call_soon(self._flush_unsent, connection)

    def _with_small_ranges(self, connection: ServerConnection, request: Request, parts: list[Any]) -> list[Any]:
        read = self._lend(connection, read_small_ranges, parts, partial(self._send_late, connection, request))
        if isinstance(read, Exception):
            raise RuntimeError("cannot read the records") from read
        return cast("list[Any]", read)

    def _send_late(self, connection: ServerConnection, request: Request, parts: list[Any] | Exception) -> None:
        connection.flow.unsent.append(request)
        if not isinstance(parts, Exception):
            connection.outbox.extend(parts)
        self._go_on(connection, parts)

    def _drop(self, request: Request, parts: list[Any] | None) -> None:
        """Discard a response whose connection is gone, and count its request as finished."""
        request.link.flow.release(request)
        release_parts(parts or [])
        self._record([request])
        logger.debug("dropped a response to %s, which is gone", request.connection.id)

    def forget(self, connection: ServerConnection) -> None:
        """Discard the unsent responses of a closed connection."""
        if not connection.is_lent:
            connection.outbox.clear(keep=connection.warming)
        self._abandon(connection)
        self._record(connection.flow.unsent)
        connection.flow.unsent.clear()

    def _abandon(self, connection: ServerConnection) -> None:
        for answer in connection.flow.close():
            self._drop(*answer)

    def _read_on(self, request: Request, depth: int, release: Callable[[], None]) -> None:
        request.link.flow.read_on(request, depth, release)
        self.answered(request.link)

    def _run(self, request: Request, work: Callable[[], None] | None) -> None:
        """Continue with a request, or dispatch it. Even if the connection has closed, as in the handler pool."""
        try:
            if work is None:
                self._reading.dispatch(request)
            else:
                self.baton.run(call, work)
        except Exception:
            logger.exception("closing %s: its request could not be continued", request.connection.id)
            self._table.close(request.link)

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
                self._record(flow.unsent)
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
            logger.error("closing %s: cannot deliver its response", connection.info.id, exc_info=error)
            self._table.close(connection)

    def on_writable(self, connection: ServerConnection) -> None:
        """Continue the handshake or the writing of a connection whose socket takes bytes again."""
        if not connection.transport.handshake_done:
            self._table.stop_writing(connection)
            self._table.events.on_readable(connection)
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
        if connection.ahead or (connection.buffers_input and connection.has_input()):
            # Not from here: this may run inside the handler of another connection's request.
            self._table.loop.call_soon(self._reading.resume, connection)
        elif not connection.reading:
            self._table.start_reading(connection)

    def _end_input(self, connection: ServerConnection) -> None:
        if connection.is_lent:  # another thread uses its transport
            self._table.close(connection, "closed for an earlier request", logging.DEBUG)
        elif not connection.closed:
            connection.end_input()
            self._reading.resume(connection)

    def _throttle(self, connection: ServerConnection, delay_ms: int) -> None:
        """Pause reading from the connection for `delay_ms`, in place of any earlier delay.

        If a new quota finds several requests under way, the last one's delay accounts for them all.
        """
        if connection.closed:
            return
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
        """Take back a lent connection: write on, or close it if the work has failed."""
        connection.is_lent = False
        if connection.closed:
            self.forget(connection)
            self._table.release(connection)
        elif isinstance(outcome, Exception):
            self._close_after(connection, outcome)
        else:
            self.flush(connection)
            if answer := connection.flow.next_due():
                self._send([answer])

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


def let_thread_borrow_loops() -> None:
    """Allow the calling thread to send responses in the place of another processor's waiting loop.

    That holds for the rest of its life, so only a thread that runs nothing but a processor may call this.
    """
    _this_thread.is_processor = True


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
