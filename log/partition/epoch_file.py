"""Decides when the leader epochs of a log are written, and when they are made durable."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.log.partition.leader_epoch import LeaderEpochCache
from odradek.log.partition.local.access import LogAccess
from odradek.log.partition.start.owner import StartOwner
from odradek.log.segments.window import CLOSED


class EpochFile:
    """Writes `leader-epoch-checkpoint` in the background after each change of the cache. Raises `StorageError`."""

    __slots__ = ("_access", "_cache", "_start")

    def __init__(self, access: LogAccess, cache: LeaderEpochCache, start: StartOwner) -> None:
        self._access = access
        self._cache = cache
        self._start = start
        cache.writer = self

    def store_soon(self, is_urgent: bool) -> None:
        """Have the next append check its epoch, and schedule `store`."""
        self._access.local.segments.active.window = CLOSED
        if is_urgent:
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

    def detach(self) -> None:
        """Write no more, because the directory is gone.

        This object and the cache know each other. That would keep thirty objects until a garbage collection, which
        come minutes apart, and hours for what has seen two of them.
        """
        self._cache.writer = Unwritten()


class Unwritten:
    """The writer of a cache that has no directory."""

    def store_soon(self, is_urgent: bool) -> None:
        """Do nothing."""
