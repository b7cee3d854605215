"""ListOffsets over both tiers. The local log is searched first: a segment that is deleted meanwhile is in the store."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TypeVar

from odradek.broker.replication.replica.remote_tier import StoreNeededError
from odradek.broker.tiering.damaged_objects import noting_damage
from odradek.broker.tiering.reads.reader_pool import ReaderPool
from odradek.broker.tiering.reads.view import View, Views
from odradek.log.partition.local.offset_metadata import TimestampAndOffset
from odradek.log.partition.offset_lookup import (
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
    fetch_offset_by_timestamp,
    legacy_offsets_before,
)
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.manifest import Segment
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Damaged, NotFound, StoreError
from odradek.network.protocol.errors import ApiError

T = TypeVar("T")


class OffsetReads:
    """Looks up offsets in both tiers. It is thread-safe, and `RemoteTier` describes its methods."""

    def __init__(self, views: Views, reader: Reader, pool: ReaderPool) -> None:
        self._views = views
        self._reader = reader
        self._pool = pool

    def find_offset(self, log: PartitionLog, timestamp: int, may_block: bool) -> TimestampAndOffset | None:
        if timestamp in (LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP):
            return self._upload_offset(log, timestamp)
        local = fetch_offset_by_timestamp(log, timestamp)
        if timestamp < 0 and timestamp != MAX_TIMESTAMP:
            return local

        def search(view: View, start: int, end: int) -> TimestampAndOffset | None:
            times = {segment.max_timestamp for segment in _segments(view, start, end)}
            if timestamp == MAX_TIMESTAMP:
                # The largest may belong to a record that is deleted or local; then the next one is tried.
                lowest = 0 if local is None else local.timestamp
                targets = sorted((each for each in times if each >= lowest), reverse=True)
            else:
                targets = [timestamp] if max(times, default=-1) >= timestamp else []
            if targets and not may_block:
                raise StoreNeededError
            for target in targets:
                if found := self._reader.find_by_timestamp(view.remote.place, view.manifest, target, start, end):
                    return found
            return None

        return self._in_remote_part(log, may_block, search) or local

    def legacy_offsets(self, log: PartitionLog, timestamp: int, max_offsets: int, may_block: bool) -> list[int]:
        if timestamp == EARLIEST_TIMESTAMP:
            return [log.log_start_offset][:max_offsets]
        if timestamp == LATEST_TIMESTAMP and max_offsets == 1:
            return legacy_offsets_before(log, timestamp, max_offsets)

        def marks(view: View, start: int, end: int) -> list[tuple[int, int]]:
            return [
                (max(each.base_offset, start), each.max_timestamp if each.max_timestamp >= 0 else each.uploaded_ms)
                for each in _segments(view, start, end)
            ]

        return legacy_offsets_before(log, timestamp, max_offsets, self._in_remote_part(log, may_block, marks) or ())

    def _upload_offset(self, log: PartitionLog, timestamp: int) -> TimestampAndOffset:
        """Look up the latest tiered offset, or the earliest one that awaits its upload.

        It is -1 until the leader has read its manifest, as in Kafka.
        """
        view = self._views.known(log)
        if view is None:
            return TimestampAndOffset(-1, -1)
        if timestamp == EARLIEST_PENDING_UPLOAD_TIMESTAMP:
            offset = max(view.end, log.log_start_offset)
        elif view.manifest.segments and view.end > view.manifest.log_start_offset:
            offset = view.end - 1
        else:
            return TimestampAndOffset(-1, -1)
        return TimestampAndOffset(-1, offset, log.leader_epoch_cache.epoch_at(offset))

    def _in_remote_part(self, log: PartitionLog, may_block: bool, search: Callable[[View, int, int], T]) -> T | None:
        """Call `search` with the offsets that only the store has; None if there are none."""
        if log.log_start_offset >= log.local_log_start_offset:
            return None
        try:
            if not may_block:
                return self._search(log, False, search)
            return noting_damage(self._views.logs.of(log), partial(self._search, log, True, search))
        except (StoreError, ApiError) as error:
            raise self._pool.report(log.topic_partition, error) from error

    def _search(self, log: PartitionLog, may_block: bool, search: Callable[[View, int, int], T]) -> T | None:
        start, end = log.log_start_offset, log.local_log_start_offset
        if start >= end:
            return None
        view = self._views.known(log)
        if view is None or not view.covers(start, end):
            if not may_block:
                raise StoreNeededError
            view = self._views.refreshed(log, start, end)
        while True:
            try:
                return search(view, max(start, log.log_start_offset), end)
            except NotFound as error:
                before, view = view, self._views.refreshed(log, start, end)
                if _segments(before, start, end) == _segments(view, start, end):  # not because of retention
                    raise Damaged(f"an object is missing: {error}") from error


def _segments(view: View, start: int, end: int) -> tuple[Segment, ...]:
    manifest = view.manifest
    return manifest.segments[manifest.position_of(start) : manifest.position_of(end - 1) + 1]
