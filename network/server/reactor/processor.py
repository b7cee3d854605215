"""One event loop in its own thread: reads requests from its connections and writes their responses.

Each turn of the loop reads all ready connections; `flow` says when one may give its next request. The request runs
right here (the inline rule), alone or in a group with the turn's other requests of its API, or goes through the request
channel to a handler. Its response comes back through the writer and is written: at once when it was produced on this
thread or by another processor while this one waits, else after a wake-up that serves every response that waits.

If a disk stops the thread, a new one takes over the loop: see `loop_thread`.
"""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from queue import Empty, Full, Queue
from typing import TYPE_CHECKING

from odradek.network.server.config import NEW_CONNECTIONS_PER_PROCESSOR, ListenerConfig
from odradek.network.server.connections.connection_info import ANONYMOUS, ConnectionInfo, java_host
from odradek.network.server.connections.traffic import Traffic
from odradek.network.server.event_loop import EventLoop
from odradek.network.server.limits.connection_budget import ConnectionBudget
from odradek.network.server.reactor.loop_thread import LoopThread
from odradek.network.server.reactor.parts import Parts
from odradek.network.server.reactor.stuck_brokers import close_stuck_brokers
from odradek.network.server.reactor.wake_up import WakeUp
from odradek.network.server.requests.channel import RequestChannel
from odradek.network.server.requests.handler_pool import Handler
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.metrics import RequestMetrics
from odradek.network.server.requests.request import ServerConnection
from odradek.platform.disk import Block

if TYPE_CHECKING:
    from odradek.network.sasl.mechanism import Credential
    from odradek.network.server.limits.connection_quotas import ConnectionQuotas
    from odradek.network.server.limits.memory_pool import MemoryPool
    from odradek.network.server.requests.request import Request
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.reactor.processor")

_METRICS_FLUSH_S = 1.0
_DRAIN_POLL_S = 0.01
_MAX_INDEX = 2147483647


class Processor:
    """Serves the connections that `offer` gives it until `shutdown`. Its methods may be called from any thread."""

    def __init__(
        self,
        processor_id: int,
        listener: ListenerConfig,
        channel: RequestChannel,
        handler: Handler,
        *,
        name: str,
        inline: InlineRule,
        quotas: ConnectionQuotas,
        memory_pool: MemoryPool | None,
        request_metrics: RequestMetrics,
        cold_reads: ThreadPoolExecutor,
        clock: Clock,
        privileged: bool,
        max_request_bytes: int,
        max_idle_ms: int,
        max_login_ms: int,
        budget: ConnectionBudget | None = None,
        traffic: Traffic | None = None,
    ) -> None:
        self.id = processor_id
        self.listener = listener
        self._quotas = quotas
        self._clock = clock
        self._privileged = privileged
        self._request_metrics = request_metrics
        self._traffic = traffic or Traffic(clock)
        self._traffic_slot = self._traffic.slot
        self._loop = EventLoop()
        parts = Parts(
            self._loop,
            listener.name,
            channel,
            handler,
            inline=inline,
            quotas=quotas,
            memory_pool=memory_pool,
            request_metrics=request_metrics,
            cold_reads=cold_reads,
            traffic=self._traffic,
            clock=clock,
            wake=self._wake,
            max_request_bytes=max_request_bytes,
            max_idle_ms=max_idle_ms,
            max_login_ms=max_login_ms,
            budget=budget,
        )
        self._table, self._writer, self._reader = parts.table, parts.writer, parts.reader
        self._new: Queue[tuple[socket.socket, str]] = Queue(NEW_CONNECTIONS_PER_PROCESSOR)
        self._index = 0
        self._made = 0
        self._chores: dict[Callable[[], None], None] = {}  # lock-free: any thread adds, only the loop deletes
        self._wake_up = WakeUp()
        self._wake_ups = 0
        self._woken = False
        self._stopping = False
        self._drained = threading.Event()
        self._thread = LoopThread(name, self._loop, parts, self._wake_up, clock, begin=self._begin, end=self._end)
        self._memory_pool = memory_pool
        if memory_pool is not None:
            memory_pool.subscribe(self._wake)

    def start(self) -> None:
        self._thread.start()

    def offer(self, sock: socket.socket, address: str, wait_ms: int = 0) -> bool:
        """Queue a new connection; False when the queue is full (after waiting `wait_ms`) or the processor stops."""
        if self._table.draining:
            return False
        try:
            self._new.put((sock, address), block=wait_ms > 0, timeout=wait_ms / 1000 or None)
        except Full:
            return False
        self._wake()
        return True

    def close_excess(self) -> None:
        """Close the least recently used connection if the broker still has too many."""
        self._do_soon(self._table.close_excess)

    def close_provisional(self) -> None:
        """Close connections that hold a place reserved for brokers and have had time to show that they are one."""
        self._do_soon(self._table.close_provisional)

    def close_negotiated(self) -> None:
        """Close the connections of clients that have named their software."""
        self._do_soon(self._table.close_negotiated)

    def close_users_of(self, credential: Credential) -> None:
        """Close the connections that have logged in with this credential, or are doing so."""
        self._do_soon(partial(self._table.close_users_of, credential))

    def close_unanswered(self, picks: Callable[[Request], bool]) -> None:
        """Close each connection at its first unanswered request that is picked, after the responses before it."""
        self._do_soon(partial(self._close_unanswered, picks))

    def _close_unanswered(self, picks: Callable[[Request], bool]) -> None:
        for connection in [each for each in self._table if each.flow.owed]:
            unanswered = (each for each in connection.flow.owed if not each.response_ready_ns)
            if (request := next(filter(picks, unanswered), None)) is not None:
                request.close_connection()

    def drain(self) -> None:
        """Read no more requests."""
        self._table.draining = True
        self._wake()

    def wait_drained(self, timeout_s: float) -> bool:
        """After `drain`: wait until what was read has been answered. A request that waits for something else than a
        handler or its replicas does not count."""
        return self._drained.wait(timeout_s)

    def shutdown(self) -> None:
        """Close every connection and end the thread; responses that still come are dropped."""
        self._table.draining = True
        self._stopping = True
        self._wake()
        self._thread.join()
        self._writer.stop()
        if self._memory_pool is not None:
            self._memory_pool.unsubscribe(self._wake)
            self._memory_pool = None

    @property
    def response_queue_size(self) -> int:
        return len(self._writer)

    @property
    def connection_count(self) -> int:
        return len(self._table)

    @property
    def connections_made(self) -> int:
        """Connections taken since the start, closed ones among them."""
        return self._made

    @property
    def requests(self) -> int:
        """Requests answered since the start, as of a second ago."""
        return self._request_metrics.requests

    @property
    def request_bytes(self) -> int:
        """Bytes in the bodies of the requests that `requests` counts."""
        return self._request_metrics.request_bytes

    @property
    def expired_sessions(self) -> int:
        """Connections closed because their SASL session had expired."""
        return self._reader.expired_sessions

    @property
    def authentications(self) -> int:
        """Clients that have authenticated: by SASL, or by TLS where that was all that was asked of them."""
        return self._reader.authentications

    @property
    def failed_authentications(self) -> int:
        return self._reader.failed_authentications

    @property
    def reauthentications(self) -> int:
        """The number of SASL re-authentications."""
        return self._reader.reauthentications

    @property
    def failed_reauthentications(self) -> int:
        return self._reader.failed_reauthentications

    @property
    def turns(self) -> int:
        """A counter that grows whenever the loop serves produce, fetch or commit requests."""
        return self._writer.baton.absences

    def idle_ratio(self) -> float:
        """Share of the last second or longer that the loop spent waiting."""
        return self._thread.idle_ratio()

    def probe(self) -> object:
        """Wake the loop. Returns a value that changes from one call to the next while it serves."""
        self._wake()
        return object() if self._stopping else self._wake_ups

    def _do_soon(self, chore: Callable[[], None]) -> None:
        """Run a chore on the loop at its next wake-up, once however often it is asked for until then."""
        self._chores[chore] = None
        self._wake()

    def _wake(self) -> None:
        if not self._woken:
            self._woken = True
            self._wake_up.wake()

    # -- stuck disks ---------------------------------------------------------------------------------------------

    def relieve(self, hold: Block | None) -> None:
        """Replace the loop's thread if it is stuck."""
        self._thread.relieve(hold)

    def release_brokers(self, *, followers: bool) -> None:
        """Close the connections of coordinators, and perhaps followers, whose request is stuck. They can then go on
        with the partitions of other log directories."""
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(close_stuck_brokers, self._table, self._clock, followers)

    # -- the loop ------------------------------------------------------------------------------------------------

    def _begin(self) -> None:
        loop = self._loop
        loop.add_reader(self._wake_up.fileno(), self._on_wake_up)
        loop.call_later(_METRICS_FLUSH_S, self._flush_metrics)
        self._table.watch_idle()

    def _end(self) -> None:
        self._table.close_all()
        self._writer.stop()
        while not self._new.empty():
            sock, address = self._new.get_nowait()
            sock.close()
            self._quotas.release(self.listener.name, address)
        self._request_metrics.flush()
        self._loop.close()
        self._wake_up.close()
        self._drained.set()

    def _on_wake_up(self) -> None:
        self._wake_up.clear()
        self._woken = False  # before looking at the queues, so that nothing put after the look is missed
        self._wake_ups += 1
        if self._stopping:
            self._loop.stop()
            return
        if self._new.queue:  # most wake-ups are for a response, and an empty queue would raise
            self._register_new()
        self._writer.deliver_queued()
        if self._memory_pool is not None:
            self._reader.memory_available()
        for chore in self._chores.copy():
            del self._chores[chore]
            chore()
        if self._table.draining:
            self._table.drain()
            self._check_drained()

    def _register_new(self) -> None:
        for _ in range(NEW_CONNECTIONS_PER_PROCESSOR):
            try:
                sock, address = self._new.get_nowait()
            except Empty:
                return
            try:
                self._table.add(connection := self._make_connection(sock, address))
                self._traffic.on_open(connection)
                self._made += 1
            except Exception as error:
                logger.warning("a new connection from %s could not be set up: %s", address, error)
                sock.close()
                self._quotas.release(self.listener.name, address)

    def _make_connection(self, sock: socket.socket, address: str) -> ServerConnection:
        listener = self.listener
        local, remote = sock.getsockname(), sock.getpeername()
        identity = f"{local[0]}:{local[1]}-{remote[0]}:{remote[1]}-{self._index}"
        self._index = 0 if self._index == _MAX_INDEX else self._index + 1
        host = java_host(address)
        info = ConnectionInfo(
            identity, listener.name, listener.security_protocol, ANONYMOUS, host, privileged=self._privileged
        )
        transport = listener.transport(sock)
        connection = ServerConnection(info, transport, address, self._clock.monotonic_ns())
        if listener.authenticator is not None:
            connection.authenticator = listener.authenticator(info, transport)
        return connection

    def _flush_metrics(self) -> None:
        try:
            self._request_metrics.flush()
            if (slot := self._traffic.slot) != self._traffic_slot:
                self._traffic.collect(self._table, self._traffic_slot)
                self._traffic_slot = slot
        finally:
            self._loop.call_later(_METRICS_FLUSH_S, self._flush_metrics)

    def _check_drained(self) -> None:
        for connection in self._table:
            flow = connection.flow
            if flow.unsent or flow.has_read_on or any(not request.local_done_ns for request in flow.owed):
                self._loop.call_later(_DRAIN_POLL_S, self._check_drained)
                return
        self._drained.set()
