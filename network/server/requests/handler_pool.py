"""The threads that run request handlers."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.network.server.requests.channel import ChannelClosed, RequestChannel
from odradek.network.server.requests.request import Request
from odradek.platform.disk import Block, awaited
from odradek.timer.executor import Spares

if TYPE_CHECKING:
    from odradek.reporting.metrics import Meter

logger = logging.getLogger("network.server.requests.handler_pool")

Handler = Callable[[Request], None]

_IDLE_WAIT_S = 30.0
_STUCK_NS = 1_000_000_000


def run_request(request: Request, handler: Handler, now_ns: int) -> None:
    """Run `handler` on the calling thread and note the times. An exception closes the connection, nothing else."""
    request.begin_pass(now_ns)
    try:
        (request.handler or handler)(request)
    except BaseException:  # what a plug-in raises may be SystemExit, which would end the thread
        logger.exception("handler failed for %r", request)
        if not request.response_ready_ns:
            request.close_connection()
    if not request.response_ready_ns:  # answered later by somebody else
        request.local_done_ns = request.responder.now_ns()
    if request.pooled:
        request.release_buffer()


class HandlerPool:
    """`threads` threads that serve one channel. `idle_meter` is marked with idle nanoseconds per thread."""

    def __init__(
        self,
        channel: RequestChannel,
        handler: Handler,
        threads: int,
        *,
        plane: str = "data-plane",
        idle_meter: Meter | None = None,
    ) -> None:
        if threads < 1:
            raise ValueError("a handler pool requires at least one thread")
        self.channel = channel
        self._handler = handler
        self._plane = plane
        self._size = threads
        self._threads: list[threading.Thread] = []
        self._next_id = 0
        self._lock = threading.Lock()
        self._idle_meter = idle_meter
        self._spares = Spares()
        self._serving: dict[int, Request] = {}  # by thread; lock-free: each stores and deletes its own
        self._stuck: dict[int, Request] = {}
        self._is_closed = False

    @property
    def size(self) -> int:
        return self._size

    def start(self) -> None:
        with self._lock:
            for _ in range(self._size):
                self._start_thread()

    def resize(self, threads: int) -> None:
        """Change the number of threads; running handlers are never interrupted."""
        if threads < 1:
            raise ValueError("a handler pool requires at least one thread")
        with self._lock:
            self._change_by(threads - self._size)
            self._size = threads

    def relieve(self, hold: Block | None) -> None:
        """Add spare threads while all are stuck. The pool may be merely busy, so it blocks a log directory only when
        the first spares are stuck too, or when another broker has waited for a second."""
        spares, serving = self._spares, {} if hold is None else self._serving.copy()
        needed = spares.needed(self._size, is_dragging=hold is not None, has_waiting=not self.channel.is_empty())
        is_exhausted, long_ago = needed > spares.count > 0, self.channel.clock.monotonic_ns() - _STUCK_NS
        self._stuck = {
            thread: request
            for thread, request in serving.items()
            if is_exhausted
            or self._stuck.get(thread) is request
            or (request.connection.patience_ms is not None and 0 < request.dequeued_ns < long_ago)
        }
        if hold is not None and self._stuck:
            hold(self._stuck)
        with self._lock:
            if not self._is_closed:
                self._change_by(needed - spares.count)
                spares.count = needed

    def _change_by(self, threads: int) -> None:
        for _ in range(threads):
            self._start_thread()
        for _ in range(-threads):
            self.channel.stop_one_handler()

    def shutdown(self, timeout_s: float = 10.0) -> bool:
        """Serve what is queued, then stop the threads. False if one is still running after `timeout_s`."""
        with self._lock:
            self._is_closed = True
            self.channel.close(self._size + self._spares.count)
            threads = list(self._threads)
        for thread in threads:
            thread.join(timeout_s)
        return not any(thread.is_alive() for thread in threads)

    def _start_thread(self) -> None:
        name = f"{self._plane}-kafka-request-handler-{self._next_id}"
        self._next_id += 1
        thread = threading.Thread(target=self._loop, name=name, daemon=True)
        self._threads = [each for each in self._threads if each.is_alive()]
        self._threads.append(thread)
        thread.start()

    @awaited()
    def _loop(self) -> None:
        channel, handler, me = self.channel, self._handler, threading.get_ident()
        now = channel.clock.monotonic_ns
        meter = self._idle_meter
        while True:
            idle_from = now()
            try:
                item = channel.take(_IDLE_WAIT_S)
            except ChannelClosed:
                return
            if meter is not None:
                meter.mark((now() - idle_from) // self._size)
            if item is None:
                continue
            self._spares.taken += 1
            self._serving[me] = item
            run_request(item, handler, now())
            del self._serving[me]
            item = None  # keeps neither the body nor the message alive while waiting
