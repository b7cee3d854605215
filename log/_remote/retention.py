"""Retention of a tiered log. `retention.*` covers both tiers and moves the log start offset; `local.retention.*`
deletes local segments that the store has."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import NamedTuple

from odradek.log._local_retention import delete_uploaded_segments
from odradek.log._remote.lineage import verified_end
from odradek.log._remote.manifest import Manifest, Segment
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
    if not leadership.holds():
        return False
    # Until the leader's task has aligned it, the manifest may describe other records at the same offsets.
    uploaded = () if manifest is None else manifest.segments[: manifest.position_of(verified_end(manifest, log))]
    with log.io(f"applying retention to {log.topic_partition}"):
        with log.lock:
            if not leadership.holds():
                return False
            start, limit = log.log_start_offset, log.high_watermark
            covered = max(uploaded[-1].end_offset, start) if uploaded else start
            if covered < log.local_log_start_offset:
                return False  # the size and age of the oldest records are not known yet
            local = list(_local_spans(log, covered))
            active_size = _size_from(log.active_segment, covered)  # segment boundaries differ by replica
        spans = [*(_remote_span(each) for each in uploaded if each.end_offset > start), *local]
        excess = sum(span.size for span in spans) + active_size - config.retention_bytes
        for span in spans:
            is_over_size = config.retention_bytes >= 0 and excess >= span.size
            is_too_old = 0 <= config.retention_ms < now_ms - span.timestamp
            if span.end_offset > limit or not (is_over_size or is_too_old or span.size == 0):
                break
            start, excess = span.end_offset, excess - span.size
        with log.lock:
            return leadership.holds() and log.maybe_increment_log_start_offset(start, "retention of both tiers")


def _remote_span(segment: Segment) -> Span:
    timestamp = segment.max_timestamp if segment.max_timestamp >= 0 else segment.uploaded_ms
    return Span(segment.end_offset, segment.size, timestamp)


def _local_spans(log: PartitionLog, start: int) -> Iterator[Span]:
    """Under the log's lock: the closed local segments from offset `start` on. Raises `OSError`."""
    for segment, following in pairwise(log.segments):
        if following.base_offset > start:
            yield Span(following.base_offset, _size_from(segment, start), segment.largest_timestamp)


def _size_from(segment: LogSegment, offset: int) -> int:
    position = 0 if offset <= segment.base_offset else segment.position_of(offset)
    return 0 if position is None else segment.size - position
