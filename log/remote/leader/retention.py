"""Retention of a tiered log. `retention.*` covers both tiers and moves the log start offset; `local.retention.*`
deletes local segments that the store has."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import groupby, pairwise
from operator import attrgetter
from typing import NamedTuple

from odradek.log.config import LogConfig
from odradek.log.deletion.retention import (
    deletable,
    delete_oldest,
    older_than,
    over_size,
    retained_from_ms,
    sync_start_for_deletion,
)
from odradek.log.errors import OffsetMovedError
from odradek.log.partition.filling import is_filling
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.remote.intent import load_intent
from odradek.log.remote.leader.writer import Leadership
from odradek.log.remote.lineage import verified_end
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.remote.reader import Reader
from odradek.log.remote.remote_logs import RemoteLog
from odradek.log.remote.store.interface import Damaged, NotFound, StoreError
from odradek.log.segments.segment import LogSegment


class Span(NamedTuple):
    """A segment of either tier."""

    end_offset: int
    size: int
    timestamp: int


def apply_local_retention(log: PartitionLog, remote: RemoteLog, is_in_use: Callable[[], bool]) -> int:
    """Delete the local segments that are uploaded and past local retention, and return their number.

    Every replica does this. The manifest is read first, also by the leader that wrote it: a later leader may have cut
    it. That can take long, so `is_in_use` then says whether the log is still open. Raises `StoreError` and
    `StorageError`.
    """
    with log.access.io(f"applying local retention to {log.topic_partition}"), log.lock:
        has_expired = bool(_uploaded(log, lambda: log.log_end_offset))
    manifest = remote.refresh() if has_expired else None  # an idle replica makes no request
    if not is_in_use():
        return 0
    truncations = log.local.truncations
    end, loss = (0, None) if manifest is None else _stored_end(log, remote, manifest)
    if not is_in_use():
        return 0
    deleted = delete_uploaded_segments(log, lambda: end if log.local.truncations == truncations else 0)
    if manifest is not None and remote.read_back:
        local = manifest.segments[manifest.position_of(log.local_log_start_offset) :]
        read_back = remote.read_back
        remote.read_back = {each.name: read_back[each.name] for each in local if each.name in read_back}
    if loss is not None:
        raise loss
    return deleted


def _stored_end(log: PartitionLog, remote: RemoteLog, manifest: Manifest) -> tuple[int, StoreError | None]:
    """The offset below which the store has the objects of the expired local segments, and what it lacks there."""
    covered = verified_end(manifest, log)
    with log.access.io(f"applying local retention to {log.topic_partition}"), log.lock:
        doomed = _uploaded(log, lambda: covered)
        if not doomed:
            return 0, None
        start, end = max(log.recorded_start, doomed[0].base_offset), _end_of(log, doomed[-1])
    holes = load_intent(remote.store, remote.place).intent.holes_from(manifest, start)
    kept, why = min([end, *(each.start for each in holes)]), "a rebuild has found no segment with them"
    missing = first_missing(remote, manifest, start, kept)
    remote.missing = None if missing is None else missing[0]
    if missing is not None:
        kept, why = missing[0].base_offset, str(missing[1])
    return kept, None if kept == end else StoreError(f"keeping the local records from offset {kept} on, since {why}")


def first_missing(remote: RemoteLog, manifest: Manifest, start: int, end: int) -> tuple[Segment, StoreError] | None:
    """The first segment with offsets from `start` up to `end` that lacks an object. Raises `StoreError`."""
    for segment in manifest.segments[manifest.position_of(start) :]:
        if max(start, segment.base_offset) >= end:
            break
        try:
            _check_objects(remote, segment)
        except (NotFound, Damaged) as error:
            return segment, error
    return None


def _check_objects(remote: RemoteLog, segment: Segment) -> None:
    """Raises `NotFound` if an object of the segment is missing, and `Damaged`.

    It downloads them all, since nothing else reads them while a disk has the records. It does so once, even if the
    segment spans several local ones.
    """
    if remote.read_back.get(segment.name) == segment.end_offset:
        return
    place, reader = remote.place, Reader(remote.store)  # not from a cache
    index = reader.index(place, segment)
    reader.snapshot(place, segment)
    left = index.chunks[index.position_of(remote.read_back.get(segment.name, 0)) :]
    for chunks in (list(each) for _, each in groupby(left, attrgetter("part"))):
        reader.read(place, segment, chunks)
        remote.read_back[segment.name] = chunks[-1].last_offset + 1
    remote.read_back[segment.name] = segment.end_offset


def apply_total_retention(
    leadership: Leadership, manifest: Manifest | None, may_delete: Callable[[LogConfig], bool]
) -> bool:
    """Apply `retention.*` over both tiers, and return whether the log start offset has moved.

    The leader does this, without a request to the store. Raises `StorageError`.
    """
    log = leadership.log
    config, now_ms = log.config, log.env.clock.wall_ms()
    if not (config.remote_storage_enable and config.delete) or max(config.retention_bytes, config.retention_ms) < 0:
        return False
    if is_filling(log) or not leadership.is_current():
        return False
    # Until the leader's task has aligned it, the manifest may describe other records at the same offsets.
    uploaded = () if manifest is None else manifest.segments[: manifest.position_of(verified_end(manifest, log))]
    with log.access.io(f"applying retention to {log.topic_partition}"):
        with log.lock:
            if not leadership.is_current():
                return False
            start, limit = log.log_start_offset, log.high_watermark
            covered = max(uploaded[-1].end_offset, start) if uploaded else start
            if covered < log.local_log_start_offset:
                return False  # the size and age of the oldest records are not known yet
            local = list(_local_spans(log, covered))
            active_size = _size_from(log.active_segment, covered)  # segment boundaries differ by replica
        spans = [*(_remote_span(config, each) for each in uploaded if each.end_offset > start), *local]
        excess = sum(span.size for span in spans) + active_size - config.retention_bytes
        for span in spans:
            is_over_size = config.retention_bytes >= 0 and excess >= span.size
            is_too_old = 0 <= config.retention_ms < now_ms - span.timestamp
            is_too_old = is_too_old and not log.env.spares_expired(log.topic_partition, log.topic_id)
            if span.end_offset > limit or not (is_over_size or is_too_old or span.size == 0):
                break
            start, excess = span.end_offset, excess - span.size
        if start <= log.log_start_offset or not may_delete(config):
            return False
        with log.lock:
            return leadership.is_current() and log.offsets.maybe_increment_log_start_offset(
                start, "retention of both tiers"
            )


def leave_store(log: PartitionLog, config: LogConfig) -> None:
    """If the log still has `config`, and that disables tiering: give up the records that only the store has.

    Call it once the store has confirmed the disabling. Raises `StorageError`.
    """
    with log.lock:
        if log.config is config and config.after_leaving_store is not None and not log.offline:
            if log.local_log_start_offset > log.recorded_start:
                log.offsets.maybe_increment_log_start_offset(log.local_log_start_offset, "tiered storage is disabled")
            log.update_config(config.after_leaving_store)


def _remote_span(config: LogConfig, segment: Segment) -> Span:
    timestamp = segment.max_timestamp
    if timestamp < 0 or config.retains_from_arrival:
        timestamp = max(timestamp, segment.uploaded_ms)
    return Span(segment.end_offset, segment.size, timestamp)


def _local_spans(log: PartitionLog, start: int) -> Iterator[Span]:
    """Under the log's lock: the closed local segments from offset `start` on. Raises `OSError`."""
    for segment, following in pairwise(log.segments):
        if following.base_offset > start:
            yield Span(following.base_offset, _size_from(segment, start), retained_from_ms(log, log.config, segment))


def _size_from(segment: LogSegment, offset: int) -> int:
    position = 0 if offset <= segment.base_offset else segment.position_of(offset)
    return 0 if position is None else segment.size - position


def delete_uploaded_segments(log: PartitionLog, covered_end: Callable[[], int]) -> int:
    """Apply `local.retention.bytes` and `.ms`; returns the number of segments deleted.

    `covered_end` is the offset below which the store holds this log's records. It is called under the log's lock and
    must not block. An active segment past local retention is rolled, so that it can be uploaded. Raises `StorageError`.
    """
    with log.access.io(f"applying local retention to {log.topic_partition}"):
        with log.lock:
            doomed = _uploaded(log, covered_end)
            truncations = log.local.truncations
            start = _end_of(log, doomed[-1]) if doomed else None
        deleted = 0
        if start is not None and _sync_state(log, start, truncations):

            def advance(offset: int) -> None:
                log.local.recovery_point = max(log.local.recovery_point, offset)

            def choose() -> list[LogSegment]:
                is_same = log.local.truncations == truncations and _uploaded(log, covered_end)[: len(doomed)] == doomed
                return doomed if is_same else []

            deleted = delete_oldest(log, choose, advance, "uploaded, and past local retention")
        with log.lock:
            if _expired(log) == [log.active_segment]:
                log.roll()
        return deleted


def _expired(log: PartitionLog) -> list[LogSegment]:
    """The oldest segments that are past local retention and wholly below the high watermark."""
    config = log.config
    if log.offline or not config.remote_storage_enable or config.after_leaving_store is not None:
        return []
    by_size = deletable(log, over_size(log, config.local_size_limit))
    # Size goes first, as in total retention: an old segment behind younger ones goes when those have gone.
    kept_from = _end_of(log, by_size[-1]) if by_size else -1
    is_old = older_than(log, config.local_age_limit_ms, partial(_local_from_ms, config))
    return deletable(log, lambda each, after: each.base_offset < kept_from or each.size == 0 or is_old(each, after))


def _local_from_ms(config: LogConfig, segment: LogSegment) -> int:
    """The time from which a segment's local retention counts.

    By its timestamp alone, a record dated ahead would keep all later segments on the disk.
    """
    if config.retains_from_arrival and config.local_retention_ms < 0:
        return segment.modified_ms
    return min(segment.largest_timestamp, segment.modified_ms)


def _uploaded(log: PartitionLog, covered_end: Callable[[], int]) -> list[LogSegment]:
    expired = _expired(log)
    covered = max(covered_end(), log.recorded_start) if expired else 0
    return [segment for segment in expired if segment is not log.active_segment and _end_of(log, segment) <= covered]


def _end_of(log: PartitionLog, segment: LogSegment) -> int:
    following = log.local.segments.higher(segment.base_offset)
    return log.log_end_offset if following is None else following.base_offset


def _sync_state(log: PartitionLog, start: int, truncations: int) -> bool:
    """Make durable what recovery could learn only from the segments below `start`; False if the log has changed."""
    try:
        snapshot = producer_snapshot_at(log, start)
    except OffsetMovedError:
        return False
    with log.lock:
        if log.offline or log.local.truncations != truncations or not log.config.remote_storage_enable:
            return False
        log.producers.keep_snapshot(start, snapshot)
    log.epoch_file.flush()
    with log.files_lock:
        if log.offline or log.local.truncations != truncations:
            return False
        log.producers.sync_snapshot(start)
        sync_start_for_deletion(log, start)
    return True
