"""The only assignment of a log's start."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from odradek.log.partition.start.events import Event
from odradek.log.partition.start.machine import Effect, step
from odradek.log.partition.start.value import NEW, Start

if TYPE_CHECKING:
    from odradek.log.partition.leader_epoch import LeaderEpochCache
    from odradek.log.partition.local.local_log import LocalLog

_stepping = threading.Lock()
"""Unlike a log's lock, this one is never held by a thread that waits for a disk or for another lock."""


class StartOwner:
    """Holds the start of one log."""

    __slots__ = ("_epochs", "_local", "value")

    def __init__(self, local: LocalLog, epochs: LeaderEpochCache, offset: int) -> None:
        self._local = local
        self._epochs = epochs
        self.value = Start(offset, offset, offset) if offset else NEW
        """Lock-free: `take` replaces it as a whole."""

    @property
    def local_offset(self) -> int:
        """The first offset that can be read from this broker's disk."""
        local = self._local
        if not local.config.remote_storage_enable:
            return self.value.offset
        return max(self.value.offset, local.segments.first_base_offset or 0)

    def take(self, event: Event) -> Effect:
        """Apply an event to the start, and return the effects without carrying them out.

        So it never blocks. `LogOffsets.change_start` also carries out the log's effects.
        """
        with _stepping:
            start, effects = step(before := self.value, event, self._epochs.latest_epoch)
            if start != before:
                self.value = start
        if start.offset != before.offset or start.deleted_below != before.deleted_below:
            self._local.changes.announce()
        return effects
