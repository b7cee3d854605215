"""Retention of a tiered log. `retention.*` covers both tiers and moves the log start offset; `local.retention.*`
deletes local segments that the store has."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import NamedTuple

from odradek.log._local_retention import delete_uploaded_segments
from odradek.log._remote.lineage import covered_end, verified_end
from odradek.log._remote.manifest import Manifest
from odradek.log._remote.remote_logs import RemoteLog
from odradek.log._remote.writer import Leadership
from odradek.log.files.segment import LogSegment
from odradek.log.partition_log import PartitionLog


class Span(NamedTuple):
    """A segment of either tier."""

    end_offset: int
    size: int
    timestamp: int


def apply_local_retention(log: PartitionLog, remote: RemoteLog, is_in_use: Callable[[], bool]) -> int:
    """On every replica. Returns the number of segments deleted. Raises `StoreError` and `StorageError`.

    The manifest is read first, also by the leader that wrote it: a later leader may have cut it. That can take long,
    so `is_in_use` then says whether the log is still open.
    """
    manifest = remote.refresh() if log.number_of_segments > 1 else None
    if not is_in_use():
        return 0
    truncations = log.local.truncations
    end = 0 if manifest is None else verified_end(manifest, log)
    return delete_uploaded_segments(log, lambda: end if log.local.truncations == truncations else 0)


def apply_total_retention(leadership: Leadership, manifest: Manifest | None) -> bool:
    """On the leader, without the store. Returns whether the log start offset has moved. Raises `StorageError`."""
    log = leadership.log
    config, now_ms = log.config, log.env.clock.wall_ms()
    if not (config.remote_storage_enable and config.delete) or max(config.retention_bytes, config.retention_ms) < 0:
        return False
    with log.io(f"applying retention to {log.topic_partition}"):
        with log.lock:
            if not leadership.holds():
                return False
            start, limit = log.log_start_offset, log.high_watermark
            covered = start if manifest is None else max(covered_end(manifest, log), start)
            if covered < log.local_log_start_offset:
                return False  # the size and age of the oldest records are not known yet
            uploaded = Manifest() if manifest is None else manifest.ending_by(covered)
            local = list(_local_spans(log, max(uploaded.end_offset, start)))
            active_size = _size_from(log.active_segment, uploaded.end_offset)  # segment boundaries differ by replica
        spans = [*_remote_spans(uploaded, start), *local]
        excess = sum(span.size for span in spans) + active_size - config.retention_bytes
        for span in spans:
            is_over_size = config.retention_bytes >= 0 and excess >= span.size
            is_too_old = 0 <= config.retention_ms < now_ms - span.timestamp
            if span.end_offset > limit or not (is_over_size or is_too_old or span.size == 0):
                break
            start, excess = span.end_offset, excess - span.size
        with log.lock:
            return leadership.holds() and log.maybe_increment_log_start_offset(start, "retention of both tiers")


def _remote_spans(manifest: Manifest, start: int) -> Iterator[Span]:
    for each in manifest.segments[manifest.position_of(start) :]:
        yield Span(each.end_offset, each.size, each.max_timestamp if each.max_timestamp >= 0 else each.uploaded_ms)


def _local_spans(log: PartitionLog, start: int) -> Iterator[Span]:
    """Under the log's lock: the closed local segments from offset `start` on. Raises `OSError`."""
    for segment, following in pairwise(log.segments):
        if following.base_offset > start:
            yield Span(following.base_offset, _size_from(segment, start), segment.largest_timestamp)


def _size_from(segment: LogSegment, offset: int) -> int:
    position = 0 if offset <= segment.base_offset else segment.position_of(offset)
    return 0 if position is None else segment.size - position
