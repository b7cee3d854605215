"""The part of a partition's manifest that a replica may serve: the records that are its own history."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import NamedTuple, TypeVar
from weakref import WeakKeyDictionary

from odradek.broker.tiering.damaged_objects import noting_damage
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.lineage import covered_end
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.remote_logs import RemoteLog, RemoteLogs
from odradek.log.remote.store.interface import Damaged, NotFound
from odradek.network.protocol.errors import ApiError, ErrorCode

T = TypeVar("T")


class View(NamedTuple):
    """The part of a manifest that has the log's own records: from its log start offset to just before `end`."""

    remote: RemoteLog
    manifest: Manifest
    end: int

    def covers(self, start: int, end: int) -> bool:
        return self.manifest.log_start_offset <= start and end <= self.end


class Views:
    """Finds the `View` of each log's manifest. It is thread-safe."""

    def __init__(self, logs: RemoteLogs) -> None:
        self.logs = logs
        self._lock = threading.Lock()
        self._ends: WeakKeyDictionary[RemoteLog, tuple[object, int]] = WeakKeyDictionary()
        """Comparing the leader epochs takes as long as there are epochs, so a fetch does not repeat it."""

    def known(self, log: PartitionLog) -> View | None:
        """Return a log's view by the manifest that was last read, or None without one. It does not block."""
        remote = self.logs.of(log)
        manifest = remote.manifest
        if manifest is None:
            return None
        basis = (
            manifest.revision, manifest.written_ms, id(log), log.local.truncations, log.local_log_start_offset,
            min(log.log_end_offset, manifest.end_offset),
        )  # fmt: skip
        with self._lock:
            known, end = self._ends.get(remote, (None, 0))
        if known != basis:
            end = covered_end(manifest, log)
            with self._lock:
                self._ends[remote] = basis, end
        return View(remote, manifest, end)

    def refreshed(self, log: PartitionLog, start: int, end: int) -> View:
        """Read the manifest again. Raises `StoreError`, and a retriable `ApiError` if it lacks some of the offsets."""
        remote = self.logs.of(log)
        noting_damage(remote, remote.refresh)
        view = self.known(log)
        if view is None or not view.covers(max(start, log.log_start_offset), end):
            has = "is missing" if view is None else f"has offsets {view.manifest.log_start_offset} to {view.end - 1}"
            raise ApiError(
                ErrorCode.REPLICA_NOT_AVAILABLE, f"offset {start} is needed, but the partition's manifest {has}"
            )
        return view


def unless_expired(remote: RemoteLog, segment: Segment, read: Callable[[], T]) -> T | None:
    """Read an object of a segment. None if the manifest no longer names it; otherwise a missing object is `Damaged`."""
    try:
        return read()
    except Damaged:
        if remote.manifest is None or remote.manifest.segment_at(segment.end_offset - 1) == segment:
            raise
        return None
    except NotFound as error:
        manifest = remote.refresh()
        if manifest is not None and manifest.segment_at(segment.end_offset - 1) == segment:
            raise Damaged(f"an object of segment {segment.name} is missing: {error}") from error
        return None
