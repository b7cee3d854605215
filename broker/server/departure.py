"""When a stopping broker leaves the cluster: after its logs are closed, or sooner if that takes long.

With its listeners closed, it can neither lead nor act as the controller. No other broker takes over before its
ZooKeeper session ends, so a slow or hung disk must not delay that.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable

from odradek.timer.clock import Clock
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.server.departure")

LEAVE_MS = 2_000
"""After the listeners have closed."""


class Departure:
    """Takes a stopping broker out of the cluster, when its logs are closed or its time is up.

    Thread-safe. `record` writes the stop to ZooKeeper, and `leave` ends the session; each is called once.
    """

    def __init__(self, record: Callable[[], None], leave: Callable[[], None], clock: Clock) -> None:
        self._record: Callable[[], None] | None = record
        self._leave: Callable[[], None] | None = leave
        self._clock = clock
        self._recording = threading.Lock()
        self._leaving = threading.Lock()  # may wait for ZooKeeper, while the logs are to be closed
        self._due_ms = 0
        self._timer = Worker("departure", self._leave_if_due, clock)

    def start_timer(self) -> None:
        """Start the `LEAVE_MS` after which the broker leaves. Call it once no request is served any more."""
        self._due_ms = self._clock.monotonic_ms() + LEAVE_MS
        self._timer.start()

    def record(self) -> None:
        with self._recording:
            record, self._record = self._record, None
            if record is not None:
                record()

    def leave(self) -> None:
        self._timer.request_stop()
        self.record()
        with self._leaving:
            leave, self._leave = self._leave, None
            if leave is not None:
                leave()

    def _leave_if_due(self) -> float:
        if (left_ms := self._due_ms - self._clock.monotonic_ms()) <= 0:
            logger.info("leaving the cluster before the stop is complete")
            self.leave()
        return max(left_ms, 0)
