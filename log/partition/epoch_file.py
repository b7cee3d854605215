"""Decides when the leader epochs of a log are written, and when they are made durable."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial

from odradek.log.files.checkpoint import CheckpointFile
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT, EpochEntry, LeaderEpochCache
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.start.owner import StartOwner
from odradek.log.segments.window import CLOSED


class EpochFile:
    """Writes `leader-epoch-checkpoint` in the background after each change of the cache. Raises `StorageError`."""

    __slots__ = ("_access", "_cache", "_checkpoint", "_start")

    def __init__(
        self, access: LogAccess, cache: LeaderEpochCache, checkpoint: CheckpointFile[EpochEntry], start: StartOwner
    ) -> None:
        self._access = access
        self._cache = cache
        self._checkpoint = checkpoint
        self._start = start
        cache.defer = self._on_change

    def _on_change(self) -> None:
        self._access.local.segments.active.window = CLOSED
        if self._cache.is_urgent:
            self._access.write_soon("leader-epoch-cache-flush", self.store)
        else:
            # Recovery finds this epoch again, so the write can wait until the appends that came with it are done.
            self._access.write_later(self.store)

    def store(self) -> None:
        """Have the file say what the leader epochs are, until something that rests on them makes it durable."""
        if self._cache.is_dirty:
            has_flushed = self._access.local.recovery_point > self._start.value.offset
            self._write(partial(self._cache.store, keep_old=has_flushed))

    def flush(self) -> None:
        """Make the leader epochs durable."""
        if not self._cache.is_durable:
            self._write(self._cache.flush)

    def flush_content(self) -> None:
        """As `flush`, for a caller that syncs the directory afterwards."""
        self._write(partial(self._cache.flush, sync_name=False))

    def _write(self, write: Callable[[], None]) -> None:
        with self._access.io("writing leader epochs"), self._access.files_lock:
            if not self._access.offline:
                write()

    def moved(self, directory: str) -> None:
        """Use the new path of a partition directory that has been renamed."""
        self._checkpoint.path = os.path.join(directory, LEADER_EPOCH_CHECKPOINT)

    def detach(self) -> None:
        """Write no more, because the directory is gone.

        This object and the cache know each other. That would keep thirty objects until a garbage collection, which
        come minutes apart, and hours for what has seen two of them.
        """
        self._cache.defer = _nothing_to_write


def _nothing_to_write() -> None:
    """Do nothing, in place of a write to a directory that is gone."""
