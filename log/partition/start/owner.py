"""The only assignment of a log's start."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING, Protocol

from odradek.log.partition.start.events import Event
from odradek.log.partition.start.machine import Effect, step
from odradek.log.partition.start.value import Start

if TYPE_CHECKING:
    from odradek.log.partition.local.local_log import LocalLog

_stepping = threading.Lock()
"""Unlike a log's lock, this one is never held by a thread that waits for a disk or for another lock."""


class HasStart(Protocol):
    start: Start
    local: LocalLog

    @property
    def latest_epoch(self) -> int | None: ...


def take(log: HasStart, event: Event) -> Effect:
    """Apply an event to the log's start, and return the effects without carrying them out.

    So it never blocks. `PartitionLog.change_start` also carries out the log's effects.
    """
    with _stepping:
        start, effects = step(before := log.start, event, log.latest_epoch)
        if start != before:
            log.start = start
    if start.offset != before.offset or start.deleted_below != before.deleted_below:
        log.local.changes.announce()
    return effects
