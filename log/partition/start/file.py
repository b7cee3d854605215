"""Writes the start of a log to its directory, after the records that it rests on."""

from __future__ import annotations

from functools import partial

from odradek.log.files.checkpoint import write_recorded_start
from odradek.log.files.missing_front import NO_FRONT, write_missing_front
from odradek.log.partition.journaling import LogJournal
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.start.owner import StartOwner
from odradek.log.partition.start.value import Stored


class StartFile:
    """Knows what the disk says of a log's start, and brings that up to date."""

    __slots__ = ("_access", "_journal", "_owner", "on_disk")

    def __init__(self, access: LogAccess, owner: StartOwner, journal: LogJournal) -> None:
        self._access = access
        self._owner = owner
        self._journal = journal
        self.on_disk = Stored(owner.value.offset)
        """Lock-free: replaced as a whole, under `files_lock`."""

    @property
    def stored_start(self) -> int:
        """The log start offset without the deletions that a kill would undo."""
        start = self._owner.value
        is_stored = self.on_disk.recorded >= start.deleted_below or not self._access.local.env.records_starts
        return start.offset if is_stored else self.on_disk.recorded

    def store_soon(self) -> None:
        """Schedule `store`.

        Otherwise a kill would bring deleted records back until the next checkpoint, which may be a minute away.
        """
        if self._access.local.env.records_starts:
            self._access.write_later(self.store)

    def store(self) -> None:
        """Make the recorded start durable: before segments below it go, and before Kafka's checkpoint has it."""
        if self.on_disk == self._owner.value.to_store or not self._access.local.env.records_starts:
            return
        with self._access.io("recording the log start offset"):
            while not self._access.offline:
                # A start beyond the end deletes nothing, so a power cut must not leave the log shorter. The recovery
                # point does not show what is durable, since it rises with the start.
                synced = self._owner.value.deleted_below
                if synced > max(self.on_disk.recorded, self._access.local.synced[0]):
                    self._journal.write_through(partial(self._access.local.sync, since=self.on_disk.recorded), synced)
                with self._access.files_lock:
                    if (start := self._owner.value).deleted_below <= synced:
                        self._write_start(start.to_store)
                        return

    def _write_start(self, wanted: Stored) -> None:
        while not self._access.offline and (stored := self.on_disk) != wanted:
            start, front, epoch = stored.towards(wanted)
            if front == stored.front:
                write_recorded_start(self._access.local.directory, start, epoch)
            else:
                write_missing_front(self._access.local.directory, front or NO_FRONT)
            self.on_disk = Stored(start, front, epoch)
