"""A processor's `EventLoop`, on a simulated thread. A descriptor is the readable object itself."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from tests.simulation.real.runtime import runtime
from tests.simulation.real.threads import Event

_LATE_POLLS = 0.5
_LATEST_POLL_S = 0.004


class Readable:
    """Level-triggered: its callback runs in every iteration of the loop while `is_readable`."""

    loop: EventLoop | None = None
    is_readable = False

    def fileno(self) -> Readable:
        return self

    def wake(self) -> None:
        self.is_readable = True
        if self.loop is not None:
            self.loop.notify(self)

    def clear(self) -> None:
        self.is_readable = False

    def close(self) -> None: ...


class EventLoop:
    """Sockets accept every write, so there are no writers. A callback that raises fails the run."""

    def __init__(self) -> None:
        self._runtime = runtime()
        self._readers: dict[Readable, Callable[[], None]] = {}
        self._notified: dict[Readable, None] = {}
        self._calls: deque[Callable[[], None]] = deque()
        self._has_work = Event()
        self._stopped = False

    @staticmethod
    def prepare(selector: Any) -> Any:
        return selector

    def move_to(self, selector: Any) -> None:
        self._selector = selector

    def add_reader(self, source: Readable, callback: Callable[..., None], *arguments: Any) -> None:
        self._readers[source] = partial(callback, *arguments)
        source.loop = self
        self.notify(source)

    def remove_reader(self, source: Readable) -> None:
        del self._readers[source]

    def notify(self, source: Readable) -> None:
        if source.is_readable and source in self._readers and source not in self._notified:
            if not self._notified:
                # A busy loop polls late, and then finds several connections ready.
                if self._runtime.rng.random() < _LATE_POLLS:
                    self.call_later(self._runtime.rng.random() * _LATEST_POLL_S, self._poll)
                else:
                    self.call_soon(self._poll)
            self._notified[source] = None

    def _poll(self) -> None:
        """One turn, as `TurnSelector` takes it: all connections together, then the other sources."""
        notified, self._notified = self._notified, {}
        connections = self._selector.readers
        ready = [source for source in notified if source.is_readable and source in self._readers]
        others = [source for source in ready if source not in connections]
        if len(others) < len(ready):
            self._selector.on_turn([connections[source] for source in ready if source in connections])
        for source in others:
            self._readers[source]()
        for source in notified:
            self.notify(source)

    def call_soon(self, callback: Callable[..., None], *arguments: Any) -> None:
        self._calls.append(partial(callback, *arguments))
        self._has_work.set()

    call_soon_threadsafe = call_soon

    def call_later(self, seconds: float, callback: Callable[..., None], *arguments: Any) -> None:
        """Returns no handle: only throttles and logins cancel a timer, and neither is simulated."""
        self._runtime.after(seconds * 1000, partial(self.call_soon, callback, *arguments))

    def run(self, first: Callable[[], None]) -> None:
        first()
        for source in self._readers:  # those that the turn of a replaced thread has not come to
            self.notify(source)
        while not self._stopped and not self._runtime.over:
            if not self._calls:
                self._has_work.clear()
                self._has_work.wait()
            try:
                self._calls.popleft()()
            except Exception as error:
                self._runtime.current.error = error

    def stop(self) -> None:
        self._stopped = True

    def close(self) -> None: ...
