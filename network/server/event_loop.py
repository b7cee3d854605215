"""A processor's event loop, which can move to another thread while its own is stuck in a callback.

An asyncio loop belongs to one thread, so each thread gets a new one. What the connections have registered is kept
here, and is registered again with each new loop. The stuck thread's loop never runs another callback.

This uses asyncio's public interface only. Two assumptions go beyond its documentation; `test_other_pythons.py`
checks them on every supported Python:

1. `SystemExit` from a callback or from the selector ends `run_forever` at once. That is how `Replaced` unwinds.
2. The selector may add and remove readers and callbacks within `select`. That is where `TurnSelector` serves requests.
"""

from __future__ import annotations

import asyncio
import logging
import selectors
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

logger = logging.getLogger("network.server.event_loop")

_Call = tuple[Callable[..., None], tuple[Any, ...]]


class Timer:
    """What `call_later` returns."""

    __slots__ = ("_pending", "handle")

    handle: asyncio.TimerHandle

    def __init__(self, pending: dict[Timer, _Call]) -> None:
        self._pending = pending

    def cancel(self) -> None:
        self._pending.pop(self, None)
        self.handle.cancel()


class EventLoop:
    """A processor's event loop, which can move to another thread.

    Only whoever has the baton may use it, apart from `call_soon_threadsafe`. It needs a first `move_to`.
    """

    _loop: asyncio.AbstractEventLoop

    def __init__(self) -> None:
        self._readers: dict[int, _Call] = {}
        self._writers: dict[int, _Call] = {}
        self._timers: dict[Timer, _Call] = {}
        self._soon: deque[_Call] = deque()
        self._is_closed = False

    @staticmethod
    def prepare(selector: selectors.BaseSelector) -> asyncio.AbstractEventLoop:
        """A loop for `move_to`. Raises OSError without descriptors."""
        loop = asyncio.SelectorEventLoop(selector)
        loop.set_debug(False)  # that mode refuses the calls of a thread that has borrowed the loop
        loop.set_exception_handler(_log_error)
        return loop

    def move_to(self, loop: asyncio.AbstractEventLoop) -> None:
        """Go on with `loop`, which the next thread runs."""
        for fd, (callback, arguments) in self._readers.items():
            loop.add_reader(fd, callback, *arguments)
        for fd, (callback, arguments) in self._writers.items():
            loop.add_writer(fd, callback, *arguments)
        for timer in self._timers:
            timer.handle = loop.call_later(timer.handle.when() - loop.time(), self._run_timer, timer)
        self._loop = loop
        for _ in range(len(self._soon)):
            loop.call_soon(self._run_next)

    def run(self, first: Callable[[], None]) -> None:
        """Call `first`, and run until `stop`. A replaced thread closes its asyncio loop on the way out."""
        loop = self._loop
        try:
            first()
            loop.run_forever()
        except SystemExit:
            loop.close()
            raise

    def stop(self) -> None:
        self._loop.stop()

    def close(self) -> None:
        self._is_closed = True
        self._loop.close()

    def add_reader(self, fd: int, callback: Callable[..., None], *arguments: Any) -> None:
        self._loop.add_reader(fd, callback, *arguments)
        self._readers[fd] = callback, arguments

    def remove_reader(self, fd: int) -> None:
        del self._readers[fd]
        self._loop.remove_reader(fd)

    def add_writer(self, fd: int, callback: Callable[..., None], *arguments: Any) -> None:
        self._loop.add_writer(fd, callback, *arguments)
        self._writers[fd] = callback, arguments

    def remove_writer(self, fd: int) -> None:
        del self._writers[fd]
        self._loop.remove_writer(fd)

    def call_soon(self, callback: Callable[..., None], *arguments: Any) -> None:
        self._soon.append((callback, arguments))
        self._loop.call_soon(self._run_next)

    def call_soon_threadsafe(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Queue a callback for the loop, from any thread.

        Raises RuntimeError after `close`. Lock-free: a loop that is set after the append finds the call.
        """
        if self._is_closed:
            raise RuntimeError("the event loop is closed")
        self._soon.append((callback, arguments))
        with suppress(RuntimeError):  # the loop of a replaced thread
            self._loop.call_soon_threadsafe(self._run_next)

    def call_later(self, delay_s: float, callback: Callable[..., None], *arguments: Any) -> Timer:
        timer = Timer(self._timers)
        self._timers[timer] = callback, arguments
        timer.handle = self._loop.call_later(delay_s, self._run_timer, timer)
        return timer

    @property
    def has_calls_due(self) -> bool:
        return bool(self._soon)

    def _run_next(self) -> None:
        if self._soon:
            callback, arguments = self._soon.popleft()
            callback(*arguments)

    def _run_timer(self, timer: Timer) -> None:
        callback, arguments = self._timers.pop(timer)
        callback(*arguments)


def _log_error(_: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    logger.error("%s", context.get("message"), exc_info=context.get("exception"))
