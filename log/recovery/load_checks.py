"""The checks of flushed segments at a start. They read no records unless a file is missing or cannot be right.

Such a segment gets the scrub's check, which rebuilds its indexes and leaves its records as they are. The methods raise
`OSError`.
"""

from __future__ import annotations

import errno
import logging
from collections.abc import Collection
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.errors import CorruptIndexError, CorruptRecordError, InconsistentMetadataError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.damage_file import Damage, read_damage
from odradek.log.files.handles import file_names, pread_fully
from odradek.log.files.names import INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, offset_file, offset_of, segment_bases
from odradek.log.files.read_errors import PAGE_BYTES, UnreadableError
from odradek.log.files.seals import UNKNOWN, Seal, is_seal, lost_bases, read_seals, sync_seals, unseal, write_seal
from odradek.log.integrity.scrubbing import apply_check
from odradek.log.integrity.segment_check import Expected, SegmentCheck
from odradek.log.partition.damage import change_damage
from odradek.log.partition.leader_epoch import LeaderEpochCache
from odradek.log.partition.local.local_log import LogEnvironment, open_segment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import open_transactions_at
from odradek.log.records.batch import HEADER, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.recovery.history_mark import HISTORY_MARK
from odradek.log.recovery.synced_part import ends_with_whole_batch, position_after
from odradek.log.segments.batch_scan import intact_in
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.salvage import SALVAGED_SUFFIX, salvage_tail
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET, LogSegment, SegmentOffsetOverflowError
from odradek.platform.disk import watched

logger = logging.getLogger("log.recovery.load_checks")

_CUT_PAGES = 4
"""Unreadable pages at the end of a log that may be cut. They cannot be saved, so more of them fail the directory."""


class LoadChecks:
    """Checks the flushed segments of one directory, which are added to `segments` in order."""

    def __init__(
        self, directory: str, config: LogConfig, env: LogEnvironment, segments: LogSegments, epochs: LeaderEpochCache
    ) -> None:
        self._directory = directory
        self._config = config
        self._env = env
        self._segments = segments
        self._epochs = epochs
        self._recorded = read_damage(directory)
        self._seals: dict[int, Seal] = {}
        self._found: dict[int, list[Damage]] = {}

    def replace_lost_segments(self, names: Collection[str], log_start_offset: int) -> list[int]:
        """Put an empty file in the place of each segment that a seal proves lost. Returns all base offsets."""
        present, self._seals = segment_bases(names), read_seals(self._directory, names)
        lost = lost_bases(present, self._seals, log_start_offset, is_tiered=self._config.remote_storage_enable)
        bases = sorted(present + lost)
        closed = dict(pairwise(bases))
        unseal(self._directory, [offset_of(name) for name in names if is_seal(name) and offset_of(name) not in closed])
        for base in lost:
            if base not in self._seals:
                self._seals[base] = Seal.of_loss(closed[base])
                write_seal(self._directory, base, self._seals[base])
            sync_seals(self._directory, [base])  # once the file is there, nothing else shows the loss
            watched(Path.touch, Path(offset_file(self._directory, base, LOG_SUFFIX)))
        return bases

    def flushed_below(self) -> int:
        """The offset up to which seals and recorded damage show that the log has once been flushed."""
        sealed = (each.end_offset for each in self._seals.values())
        return max([0, *sealed, *(each.last_offset + 1 for each in self._recorded)])

    def check_closed(self, segment: LogSegment, end_offset: int, names: Collection[str]) -> None:
        base = segment.base_offset
        seal = self._seals.get(base)
        if seal is None and self._has_lost_end(segment, end_offset, names):
            seal = Seal.of_loss(end_offset)  # or its lost end would pass for compaction
            write_seal(self._directory, base, seal)
        with suppress(UnreadableError):
            is_as_sealed = seal is None or (seal.size, seal.max_timestamp) == (segment.size, segment.max_timestamp[0])
            if is_as_sealed and self._has_sound_files(segment, end_offset, names):
                return
        self._apply(segment, self._check(segment, end_offset, seal))

    def _has_lost_end(self, segment: LogSegment, end_offset: int, names: Collection[str]) -> bool:
        """Whether recorded damage, or an index entry after its last batch, shows that an unsealed segment was cut.

        A compacted log has gaps anyway, into which a damaged entry could point.
        """
        base = segment.base_offset
        if any((each.segment, each.last_offset + 1) == (base, end_offset) for each in self._recorded):
            return True
        if self._config.compact or lacks_index(base, names):
            return False
        with suppress(CorruptIndexError, CorruptRecordError, UnreadableError):
            indexed = max(segment.offset_index.last_entry().offset, segment.time_index.last_entry().offset)
            if base < indexed < end_offset and segment.read_next_offset() <= indexed:
                return _end_of(self._check(segment, end_offset)) <= indexed  # the quick reading trusts the index
        return False

    def check_last(self, segment: LogSegment, recovery_point: int, names: Collection[str]) -> bool:
        """Check the log's last segment, and return whether its end was cut.

        Other damage closes the segment and stays, also in a flushed last batch.
        """
        base, end = segment.base_offset, None
        with suppress(CorruptRecordError, CorruptIndexError):
            end = segment.read_next_offset()
        limit = base + MAX_RELATIVE_OFFSET + 1
        is_at_its_end = end is not None and (end == recovery_point or (recovery_point <= base and end <= limit))
        if is_at_its_end and self._has_sound_files(segment, end, names):
            return False
        check = self._check(segment, MAX_INT64)
        # Only old brokers wrote such offsets, in intact segments that can be split.
        if _end_of(check) > limit and (check.damage or check.intact[0][1].start >= limit):
            check = self._check(segment, limit)
        if _end_of(check) > recovery_point > base:
            # The checkpoint is an old one, and a batch ends there; or another log's; or a batch's offset has changed.
            bounded = self._check(segment, recovery_point)
            if _end_of(bounded) < recovery_point and _shows_changed_offset(segment, check, bounded):
                check = bounded
        size, end = _size_of(check), _end_of(check)
        unread = [page for page in check.unreadable.get(LOG_SUFFIX, ()) if (page + 1) * PAGE_BYTES > size]
        is_damage = end < recovery_point and (
            bool(unread)
            or position_after(segment.records, size, recovery_point) == segment.size
            or ends_with_whole_batch(segment.records, size)
        )
        is_cut = size < segment.size and not is_damage
        if is_cut:
            if len(unread) > _CUT_PAGES:
                raise OSError(errno.EIO, f"{len(unread)} pages at the end cannot be read", segment.path)
            logger.warning("%s: truncating %d bytes after the last intact batch", segment.path, segment.size - size)
            salvage_tail(segment.records, size)
            segment.records.truncate(size)
            segment.records.flush()
        elif is_damage:
            end = recovery_point
        check = self._check(segment, end, has_changed_aborts=not self._has_sealed_aborts(segment))
        if check.damage:  # before the indexes: once they lead past the damage, no later start would notice it
            self._add_segment(end)
        self._apply(segment, check)
        return is_cut

    def check_in_place(self, segment: LogSegment, synced: int) -> bool:
        """Check an unflushed segment that is unreadable or known to be damaged. Returns whether the log was cut."""
        following = self._segments.higher(segment.base_offset)
        self._end_recovery(segment)
        if following is None:
            return self.check_last(segment, synced, ())
        self.check_closed(segment, following.base_offset, ())
        return False

    def is_known_damaged(self, segment: LogSegment) -> bool:
        """Whether a closed segment has recorded damage, or another size than its seal. A recovery would hide that."""
        seal = self._seals.get(base := segment.base_offset)
        return any(each.segment == base for each in self._recorded) or (seal is not None and seal.size != segment.size)

    def check_damaged(self, segment: LogSegment, end_offset: int) -> None:
        """Check and close a segment whose recovery has met damage, and has emptied its transaction index."""
        self._end_recovery(segment)
        segment.records.flush()
        if self._segments.higher(segment.base_offset) is None:
            self._add_segment(end_offset)
        self._apply(segment, self._check(segment, end_offset, has_changed_aborts=True))

    def _end_recovery(self, segment: LogSegment) -> None:
        """Take the leader epochs from the intact batches of a segment whose scan has stopped early."""
        segment.become_inactive()
        segment.records.dirty = True
        for _, offset, batch in intact_in(segment.records, segment.base_offset):
            if batch.partition_leader_epoch >= 0:
                self._epochs.confirm(batch.partition_leader_epoch, offset)
        self._epochs.flush()

    def _add_segment(self, base_offset: int) -> None:
        self._segments.add(open_segment(self._directory, base_offset, self._config, self._env, create=True))
        fsync_directory(self._directory)

    def record(self, log: PartitionLog) -> None:
        """Give the opened log the damage that was found, and the notes on its marker files. Raises `StorageError`."""
        log.losses.damage = self._recorded
        names = file_names(self._directory)
        log.notes.has_history_mark = HISTORY_MARK in names
        log.notes.count_set_aside([name for name in names if name.endswith(SALVAGED_SUFFIX)])
        log.notes.awaits_return = log.notes.has_set_aside
        found = [each for base, damage in self._found.items() if log.local.segments.get(base) for each in damage]
        if found or self._recorded:
            change_damage(log, lambda _: found, announces=False)

    def _has_sound_files(self, segment: LogSegment, end_offset: int | None, names: Collection[str]) -> bool:
        base = segment.base_offset
        if lacks_index(base, names):
            return False
        try:
            segment.check_indexes(end_offset)
            segment.txn_index.check()
            is_vouched = base in self._seals and self._seals[base].max_timestamp == segment.max_timestamp.timestamp
            if not is_vouched and segment.last_batch_timestamp() > segment.max_timestamp.timestamp:
                return False  # retention would delete it early, and the followers' copies with it
        except (CorruptIndexError, CorruptRecordError, InconsistentMetadataError):
            return False
        return self._has_sealed_aborts(segment) and all(each.segment != base for each in self._recorded)

    def _has_sealed_aborts(self, segment: LogSegment) -> bool:
        seal = self._seals.get(segment.base_offset)
        with suppress(UnreadableError):
            return seal is None or seal.aborts == segment.txn_index.checksum
        return False

    def _check(
        self, segment: LogSegment, end_offset: int, seal: Seal | None = None, *, has_changed_aborts: bool = False
    ) -> SegmentCheck:
        base = segment.base_offset
        expected = Expected(
            range(base, end_offset),
            seal=seal,
            open_transactions=open_transactions_at(self._directory, self._segments, base),
            has_changed_aborts=has_changed_aborts,
            # Only the batches can show whether the file is up to date at the end of the log.
            epoch_at=self._epochs.epoch_at if seal is not None else lambda offset: None,
            index_interval_bytes=self._config.index_interval_bytes,
        )
        return SegmentCheck(self._directory, expected).run()

    def _apply(self, segment: LogSegment, check: SegmentCheck) -> None:
        last_offset = _end_of(check) - 1
        if last_offset - segment.base_offset > MAX_RELATIVE_OFFSET and not check.damage:
            raise SegmentOffsetOverflowError(segment.base_offset, last_offset)
        if check.damage and check.has_wrong_aborts and check.expected.seal is None:
            # Or the scrub would seal the rebuilt index as complete.
            write_seal(self._directory, segment.base_offset, check.seal._replace(aborts=UNKNOWN, headers=UNKNOWN))
        apply_check(segment, check, self._env)
        self._found[segment.base_offset] = check.damage


def lacks_index(base_offset: int, names: Collection[str]) -> bool:
    return any(_name(base_offset, suffix) not in names for suffix in (INDEX_SUFFIX, TIME_INDEX_SUFFIX))


def _name(base_offset: int, suffix: str) -> str:
    return f"{base_offset:020d}{suffix}"


def _end_of(check: SegmentCheck) -> int:
    return check.intact[-1][1].stop if check.intact else check.base_offset


def _size_of(check: SegmentCheck) -> int:
    return check.intact[-1][0].stop if check.intact else 0


def _shows_changed_offset(segment: LogSegment, whole: SegmentCheck, bounded: SegmentCheck) -> bool:
    """Whether the two checks show that a batch's base offset has changed.

    Without damage, only a last batch that does not continue the one before it can have moved.
    """
    if whole.damage:
        return len(bounded.intact) >= len(whole.intact)
    file, position = segment.records.open(), _size_of(bounded)
    base_offset, length, *_ = HEADER.unpack_from(pread_fully(file.fd, LOG_OVERHEAD, position).ljust(HEADER_SIZE))
    return bool(base_offset != _end_of(bounded) and position + LOG_OVERHEAD + length >= _size_of(whole))
