"""The only assignment of a log's start."""

from __future__ import annotations

import threading
from typing import Protocol

from odradek.log.partition._start.events import Event
from odradek.log.partition._start.machine import Effect, step
from odradek.log.partition._start.value import Start

_stepping = threading.Lock()
"""Unlike a log's lock, this one is never held by a thread that waits for a disk or for another lock."""


class HasStart(Protocol):
    start: Start

    @property
    def latest_epoch(self) -> int | None: ...


def take(log: HasStart, event: Event) -> Effect:
    """Only changes the value, and so never blocks. `PartitionLog.change_start` also carries out the log's effects."""
    with _stepping:
        start, effects = step(log.start, event, log.latest_epoch)
        if start != log.start:
            log.start = start
    return effects
