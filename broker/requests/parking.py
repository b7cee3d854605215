"""The one place where a request waits before it has taken effect. One that has, waits in a purgatory of its API.

A `Wait` has a cause, a deadline and an outcome. Its request blocks its connection, but no thread.

| Cause          | Its rules                | Deadline                            | Without room                     |
|----------------|--------------------------|-------------------------------------|----------------------------------|
| `HOLD`         | `hold_limits.py`         | `odradek.request.hold.max.ms`       | Kafka's retriable error          |
| `ISOLATION`    | `gates/isolation.py`     | A write's timeout, or else a second | The connection is closed         |
| `DISK`         | `gates/stalled_disks.py` | None for Produce, or else a second  | The error of a stalled directory |
| `BUSY_GROUP`   | `gates/busy_groups.py`   | That of the group's line            | COORDINATOR_NOT_AVAILABLE        |
| `START`        | `gates/start.py`         | Five seconds after the start        | The connection is closed         |
| `CONVERSION`   | `conversion_queue.py`    | None                                | The handler's thread converts    |
| `VERIFICATION` | `produce/verdicts.py`    | That of the coordinator's request   | NOT_ENOUGH_REPLICAS              |

All share `MAX_BYTES`. A cause gets at most half of what the others leave, so none can starve another. The controller's
requests are never parked.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Mapping
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from odradek.network.server.requests.request import Request
from odradek.timer.purgatory import DelayedOperation, Purgatory

MAX_BYTES: Final = 128 << 20
"""The first request of a cause is parked whatever its size, and counts only as much as there is room."""
REQUEST_BYTES: Final = 2 << 10
"""A request counts this much beside its frame."""
NO_DEADLINE_MS: Final = 1 << 31

Tests = Mapping[Any, Callable[[], bool]]
"""Each key, by which a request is woken, has the test of whether its part of the wait has ended. Tests run on any
thread, and wait for nothing."""
Outcome = Callable[[Request, Tests], None]
"""It is called once, on any thread, with the tests that still failed at the deadline. It must not block."""


class Cause(Enum):
    HOLD = auto()
    ISOLATION = auto()
    DISK = auto()
    BUSY_GROUP = auto()
    START = auto()
    CONVERSION = auto()
    VERIFICATION = auto()


def resume(request: Request, lasting: Tests) -> None:
    """The usual outcome: the request passes all gates again, and keeps what was parsed."""
    request.dispatch_again()


class Wait(NamedTuple):
    parking: Parking
    cause: Cause
    until: Tests
    timeout_ms: int
    outcome: Outcome

    def park(self, request: Request) -> None:
        self.parking.park(request, self)


class _Parked(DelayedOperation):
    def __init__(self, wait: Wait, end: Callable[[Tests], None]) -> None:
        super().__init__(wait.timeout_ms)
        self._left = dict(wait.until)
        self._end = [end]
        self._lasting: Tests = {}

    def try_complete(self) -> bool:
        """End the wait if all its tests have passed.

        A test that has passed is not repeated, so a request for many topics costs linear time.
        """
        left = self._left
        while left and next(reversed(left.values()))():
            left.popitem()
        return not left and self.force_complete()

    def run(self) -> None:
        self._lasting = {key: has_ended for key, has_ended in self._left.copy().items() if not has_ended()}
        super().run()

    def on_complete(self) -> None:
        """Run the outcome of the wait.

        This lets go of the request, since the purgatory may list the operation for a while.
        """
        lasting, self._lasting, self._left = self._lasting, {}, {}
        self._end.pop()(lasting)


class Parking:
    """The parked requests of one broker. It is thread-safe, and has no room until it is opened."""

    def __init__(self) -> None:
        self.counts = dict.fromkeys(Cause, 0)
        self._bytes = dict.fromkeys(Cause, 0)
        self._lock = threading.Lock()
        self._purgatory: Purgatory[DelayedOperation] | None = None

    def open(self, purgatory: Purgatory[DelayedOperation]) -> None:
        self._purgatory = purgatory

    def has_room(self, request: Request, cause: Cause) -> bool:
        with self._lock:
            return self._charge(request, cause) is not None

    def admit(
        self, request: Request, cause: Cause, until: Tests, timeout_ms: int = NO_DEADLINE_MS, outcome: Outcome = resume
    ) -> Wait | None:
        """A wait of the request for `until`, or None if there is no room.

        This reserves nothing, so the wait may be dropped.
        """
        return Wait(self, cause, until, timeout_ms, outcome) if self.has_room(request, cause) else None

    def park(self, request: Request, wait: Wait) -> bool:
        """Keep the request until its wait ends. Without room, the outcome follows at once, and the result is False."""
        with self._lock:
            if (charge := self._charge(request, wait.cause)) is not None:
                self.counts[wait.cause] += 1
                self._bytes[wait.cause] += charge
        if charge is None or self._purgatory is None:
            wait.outcome(request, {})
            return False

        def end(lasting: Tests) -> None:
            with self._lock:
                self.counts[wait.cause] -= 1
                self._bytes[wait.cause] -= charge
            wait.outcome(request, lasting)

        self._purgatory.try_complete_else_watch(_Parked(wait, end), list(wait.until))
        return True

    def wake(self, key: Hashable) -> None:
        """Repeat the tests with this key. The caller may hold locks, since requests continue elsewhere."""
        if self._purgatory is not None:
            self._purgatory.check_and_complete(key)

    def release(self, key: Hashable) -> None:
        """End the waits with this key, whatever their tests say."""
        for each in () if self._purgatory is None else self._purgatory.cancel_for_key(key):
            each.force_complete()

    def _charge(self, request: Request, cause: Cause) -> int | None:
        """The bytes that the request would count; None if it does not fit."""
        own, size = self._bytes[cause], request.size + REQUEST_BYTES
        if request.parsed is not None:
            size += request.parsed.grown_bytes()
        room = (MAX_BYTES - sum(self._bytes.values()) + own) // 2 - own
        return None if self._purgatory is None or (size > room and self.counts[cause]) else min(size, room)
