"""Checks a segment of an open log, rebuilds the files that are derived from it, and records its damage.

The check takes no lock, and its result is dropped if the segment was cut, replaced or moved meanwhile. The functions
raise `StorageError`, and return None for such a segment or one that is not in the log.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Generator
from typing import NamedTuple

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.names import INDEX_SUFFIX, TIME_INDEX_SUFFIX
from odradek.log.files.seals import UNKNOWN, Seal, read_seal, sync_seals, write_seal
from odradek.log.integrity.segment_check import Expected, ReadAt, SegmentCheck
from odradek.log.integrity.segment_files import reopen_files, replace_indexes
from odradek.log.partition.damage import change_damage
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import has_transactional_batch, open_transactions_at
from odradek.log.segments.batch_scan import Broken, Intact
from odradek.log.segments.segment import LogSegment
from odradek.log.segments.time_index import TimestampOffset
from odradek.log.segments.window import CLOSED
from odradek.platform.disk import watched

logger = logging.getLogger("log.integrity.scrubbing")

Steps = Generator[Intact | Broken, None, SegmentCheck | None]


class _State(NamedTuple):
    segment: LogSegment | None
    truncations: int
    directory: str
    is_offline: bool


def inspect_segment(log: PartitionLog, base_offset: int) -> SegmentCheck | None:
    """Check the segment's files, and change nothing."""
    return _finish(_inspect(log, base_offset, None))


def scrub_segment(log: PartitionLog, base_offset: int, *, has_wrong_aborts: bool = False) -> SegmentCheck | None:
    """Check the segment's files, rebuild the wrong indexes, and make the record of damage say what was found.

    `has_wrong_aborts`: an earlier segment contradicts its transaction index, which has no seal.
    """
    return _finish(scrub_in_steps(log, base_offset, has_wrong_aborts=has_wrong_aborts))


def scrub_in_steps(
    log: PartitionLog, base_offset: int, read_at: ReadAt | None = None, *, has_wrong_aborts: bool = False
) -> Steps:
    """`scrub_segment` with a pause after each batch."""
    state = _state(log, base_offset)
    check = yield from _inspect(log, base_offset, read_at, has_wrong_aborts)
    if check is None or state.segment is None:
        if state.segment is None and log.losses.damage:
            change_damage(log, lambda known: [each for each in known if each.segment != base_offset])
        _mend_empty_end(log, state)
        return None
    needs_roll = check.expected.is_growing and bool(check.damage or check.faults or check.expected.has_changed_aborts)
    with log.access.io(f"checking {log.topic_partition}"):
        with log.lock:
            if _state(log, base_offset) != state:
                return None
            if needs_roll and state.segment is log.active_segment:
                reopen_files(state.segment)
                log.roll()
        if not needs_roll:
            return check if _apply(log, state, check) else None
    return (yield from scrub_in_steps(log, base_offset, read_at, has_wrong_aborts=has_wrong_aborts))


def _finish(steps: Steps) -> SegmentCheck | None:
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: SegmentCheck | None = end.value
            return result


def _state(log: PartitionLog, base_offset: int) -> _State:
    with log.lock:
        return _State(log.local.segments.get(base_offset), log.local.truncations, log.directory, log.offline)


def _inspect(log: PartitionLog, base_offset: int, read_at: ReadAt | None, has_wrong_aborts: bool = False) -> Steps:
    with log.lock:
        state = _state(log, base_offset)
        following = log.local.segments.higher(base_offset)
        offsets = range(base_offset, log.log_end_offset if following is None else following.base_offset)
        if state.segment is None or state.is_offline or not offsets:
            return None
        size = state.segment.size
    indexes = (INDEX_SUFFIX, state.segment.offset_index), (TIME_INDEX_SUFFIX, state.segment.time_index)
    try:
        expected = Expected(
            offsets,
            size,
            None if following is None else read_seal(state.directory, base_offset),
            following is None,
            open_transactions_at(state.directory, log.local.segments, base_offset),
            has_wrong_aborts or not state.segment.txn_index.is_unchanged,
            log.leader_epoch_cache.epoch_at,
            log.config.index_interval_bytes,
            [suffix for suffix, index in indexes if index.is_cut()],
            lambda producer_id, first: (
                bool(log.losses.damage)
                or has_transactional_batch(log.local.segments, producer_id, range(first, base_offset))
            ),
        )
        check = SegmentCheck(state.directory, expected, read_at)
        yield from check.steps()
        watched(os.stat, state.directory)  # without it, the disk has failed and not a file
    except OSError as error:
        if _state(log, base_offset) == state:
            raise log.access.access_error(f"checking {log.topic_partition}", error) from error
    return check if _state(log, base_offset) == state else None


def _apply(log: PartitionLog, state: _State, check: SegmentCheck) -> bool:
    segment, base = state.segment, check.base_offset
    assert segment is not None

    def record() -> None:
        change_damage(log, lambda known: [*(each for each in known if each.segment != base), *check.damage])

    with log.access.both_locks():
        if _state(log, base) != state:
            return False
        if check.damage:  # first: it keeps readers from an index that is rebuilt without the markers in the damage
            record()
        if not check.expected.is_growing:
            _mend_files(log, segment, check)
        if log.losses.damage:
            record()
        is_corrected = check.has_wrong_epochs and not check.damage and _merge_epochs(log, check)
        segment.has_odd_epochs = check.has_wrong_epochs and not is_corrected
        if is_corrected:
            logger.warning("%s: corrected the leader epochs of segment %d", log.topic_partition, base)
            log.env.files_rebuilt.mark()
            log.active_segment.window = CLOSED
    return True


def _mend_empty_end(log: PartitionLog, state: _State) -> None:
    """Create the missing files of an empty active segment again.

    Such a segment has nothing to check, but takes no append while one of its files is gone.
    """
    with log.access.io(f"checking {log.topic_partition}"), log.access.both_locks():
        if log.offline or (segment := log.active_segment) is not state.segment or segment.size:
            return
        paths = segment.path, segment.offset_index.path, segment.time_index.path
        if not all(watched(os.path.exists, path) for path in paths):
            logger.warning("%s: creating the missing files of the empty segment again", segment.path)
            reopen_files(segment)
            segment.become_active()
            fsync_directory(log.directory)
            log.env.files_rebuilt.mark()


def _mend_files(log: PartitionLog, segment: LogSegment, check: SegmentCheck) -> None:
    expected = check.expected
    seal = expected.seal
    if check.damage and seal is None:  # or a restart would take a shortened file for whole
        aborts = UNKNOWN if check.has_wrong_aborts else check.seal.aborts
        seal = Seal(segment.size, expected.offsets.stop, aborts, segment.max_timestamp.timestamp)
    elif not check.damage and not segment.records.dirty:
        seal = check.seal
    if check.damage or check.faults or segment.broken:
        reopen_files(segment)
    if not check.damage:  # a good copy may have taken the place of a damaged file
        segment.records.size = check.seal.size
    if expected.has_changed_aborts:
        segment.txn_index.reopen()
    apply_check(segment, check, log.env)
    if seal is not None and seal != expected.seal and not segment.is_being_replaced:
        write_seal(log.directory, segment.base_offset, seal)
        if check.damage:
            sync_seals(log.directory, [segment.base_offset])


def _merge_epochs(log: PartitionLog, check: SegmentCheck) -> bool:
    """Take the epochs of the segment's offsets from its batches; False if these contradict each other."""
    known, found, offsets = log.leader_epoch_cache.entries, check.epochs, check.expected.offsets
    if found != sorted(found) or found[-1].epoch > known[-1].epoch:
        return False
    earlier = [each for each in known if each.start_offset < offsets.start and each.epoch <= found[0].epoch]
    later = [
        each._replace(start_offset=max(each.start_offset, offsets.stop))
        for each in known
        if each.epoch > found[-1].epoch
    ]
    log.leader_epoch_cache.replace([*earlier, *found, *later], known[0].start_offset)
    return log.leader_epoch_cache.entries != known


def apply_check(segment: LogSegment, check: SegmentCheck, env: LogEnvironment) -> None:
    """Replace the indexes that the check has rebuilt, and tell the segment where its damage is. Raises `OSError`."""
    for suffix, fault in check.faults.items():
        logger.warning("%s: rebuilding its %s file, which is wrong: %s", segment.path, suffix, fault)
        env.files_rebuilt.mark()
    replace_indexes(segment, check.rebuilt)
    segment.broken, seal = check.broken or (), check.expected.seal
    if check.damage and seal is not None and seal.max_timestamp > segment.max_timestamp.timestamp:
        segment.max_timestamp = TimestampOffset(seal.max_timestamp, check.expected.offsets.stop - 1)
