"""Opening a partition directory: leftovers of crashes are tidied, segments loaded and, if need be, recovered."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import zip_longest
from typing import TypeVar

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.deletion.cuts import IntactPart, LoadingCuts
from odradek.log.deletion.retention import remove_below_start
from odradek.log.errors import (
    CorruptCheckpointError,
    CorruptRecordError,
    InconsistentMetadataError,
    OffsetsOutOfOrderError,
    StorageError,
)
from odradek.log.files.checkpoint import (
    START_CHECKPOINT,
    fsync_directory,
    intact_entries,
    read_recorded_start,
    read_start,
)
from odradek.log.files.handles import file_names, unlink_if_exists
from odradek.log.files.missing_front import read_missing_front
from odradek.log.files.names import (
    CLEANED_SUFFIX,
    DELETED_SUFFIX,
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    SWAP_SUFFIX,
    DirectoryKind,
    is_of_segment,
    offset_file,
    offset_of,
    parse_dir_name,
    segment_bases,
)
from odradek.log.files.partition_metadata import PartitionMetadataFile
from odradek.log.files.read_errors import UnreadableError
from odradek.log.files.seals import REMOVALS_FILE, is_seal, remove_if_torn, unseal
from odradek.log.journal.link import LINK_FILE, JournalLink, read_link
from odradek.log.partition.leader_epoch import LeaderEpochCache, leader_epoch_checkpoint
from odradek.log.partition.local.local_log import LocalLog, LogEnvironment, open_segment
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import rebuild_producer_state
from odradek.log.partition.start.events import Loaded
from odradek.log.partition.start.machine import step
from odradek.log.partition.start.value import NEW, Stored
from odradek.log.producers.state import ProducerStateConfig, ProducerStateManager
from odradek.log.recovery.after_crash import batch_epochs, correct_epochs, restore_epochs, scan_segment
from odradek.log.recovery.load_checks import LoadChecks, lacks_index
from odradek.log.recovery.lost_ends import is_lost_end, unsynced_from
from odradek.log.recovery.rebuild_marker import begin_rebuild, discard_rebuild, end_rebuild, is_rebuild_marker
from odradek.log.recovery.synced_part import KeptPart, kept_part
from odradek.log.recovery.unsynced import hold_link, keep_link, rewrite_unsynced
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.file_records import FileRecords
from odradek.log.segments.segment import LogSegment, SegmentOffsetOverflowError
from odradek.log.segments.split import split_overflowed_segment
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched
from odradek.platform.files import fs
from odradek.platform.interning import interned, interned_directory

logger = logging.getLogger("log.recovery.loader")

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class LoadOptions:
    """What is known about a directory before it is read.

    `log_start_offset` and `recovery_point` are from the log directory's checkpoints (0 if they have no entry). `clean`:
    the log directory has the clean-shutdown marker. `on_progress(segments left, bytes done)` is called as segments are
    recovered. Compaction or a known loss may explain a gap below `explained_below`. `synced_offset` is how far the
    link and the journal show the log to have been synced.
    """

    log_start_offset: int = 0
    recovery_point: int = 0
    clean: bool = True
    on_progress: Callable[[int, int], None] | None = None
    explained_below: int = 0
    synced_offset: int = 0


def open_log(
    directory: str,
    config: LogConfig,
    env: LogEnvironment,
    options: LoadOptions = LoadOptions(),
    *,
    topic_partition: TopicPartition | None = None,
    topic_id: bytes | None = None,
    producer_config: ProducerStateConfig | None = None,
    names: list[str] | None = None,
) -> PartitionLog:
    """Open or create the log in `directory`, whose name says which partition it is. The caller may have its `names`.

    Raises `OSError`, `StorageError` (a corrupt checkpoint), `LogError`.
    """
    directory, parent = interned_directory(directory), interned(os.path.dirname(directory))
    is_new = not watched(os.path.isdir, directory)
    if is_new:
        watched(os.makedirs, directory)
    parsed, kind = parse_dir_name(os.path.basename(directory))
    tp = topic_partition if topic_partition is not None else parsed
    given = config
    if kind is not DirectoryKind.DELETE and watched(os.path.exists, os.path.join(directory, START_CHECKPOINT)):
        config = config.keeping_remote_records()
    checkpoint = leader_epoch_checkpoint(directory, parent)
    checkpoint.create_if_absent()
    try:
        epochs = LeaderEpochCache(checkpoint)
    except CorruptCheckpointError:
        intact_entries(checkpoint)  # empties it; the loader takes the epochs from the batches
        epochs = LeaderEpochCache(checkpoint)
    producer_config, is_deleting = producer_config or ProducerStateConfig(), kind is DirectoryKind.DELETE
    loader = _Loader(directory, tp, config, env, options, epochs, producer_config, is_deleting)
    try:
        loaded, log_start, recovery_point, end = loader.load(file_names(directory) if names is None else names)
    except UnreadableError as error:  # where no check can lead past it, as in a swap file
        raise StorageError(str(error), parent) from error
    except (OSError, StorageError):  # after a lack of room, the broker goes on
        for segment in loader.segments:
            segment.close_handles()
        raise
    local = LocalLog(directory, tp, config, loader.segments, recovery_point, end, env)
    stored_id = interned(_stored_topic_id(directory, parent))
    log = PartitionLog(local, log_start, epochs, loader.producers, stored_id)
    # One that a process left behind, which was killed before it flushed anything, may never have been synced. The
    # checkpoints of a clean stop have synced the names of all.
    if is_new or not (options.clean or options.recovery_point > log_start):
        log.journal.name_sync = local.log_dir.next_sync
    if not (options.clean or epochs.is_empty):
        epochs.is_durable = False  # the same holds for this file
    log.losses.gap_offset, log.losses.is_shortened = loader.gap_offset, loader.is_shortened and not is_new
    log.start_file.on_disk = interned(loaded.stored)
    log.offsets.change_start(loaded)
    loader.checks.record(log)
    if not (loader.options.clean or is_deleting):
        rewrite_unsynced(log)
    elif loader.has_link and not (is_deleting or loader.has_swapped):
        keep_link(log)
    if local.log_dir.keeps_journal:
        hold_link(log)
    if log.journal.link is None and loader.has_link:
        was_open = (read_link(directory) or JournalLink(0)).is_open
        if unlink_if_exists(os.path.join(directory, LINK_FILE)) and was_open:
            fsync_directory(directory)  # it may name a journal that is missing
    if log.start.passed and kind is DirectoryKind.CURRENT and env.records_starts:
        remove_below_start(log)  # before the cleaner can merge returned records into later segments
    if config is not given:
        log.update_config(given)
    if topic_id is not None:
        log.metadata_file.assign(topic_id)
    return log


def _stored_topic_id(directory: str, parent: str) -> bytes | None:
    try:
        return PartitionMetadataFile(directory, parent).read()
    except InconsistentMetadataError as error:
        logger.warning("ignoring a damaged file, which the controller's topic id will replace: %s", error)
        return None


@dataclass
class _Loader:
    """Loads one partition directory. The methods stand in the order of the steps."""

    directory: str
    tp: TopicPartition
    config: LogConfig
    env: LogEnvironment
    options: LoadOptions
    epochs: LeaderEpochCache
    producer_config: ProducerStateConfig
    deleting: bool

    def __post_init__(self) -> None:
        directory, config, env, options, epochs = self.directory, self.config, self.env, self.options, self.epochs
        self.segments, self.producers = LogSegments(), self._new_producer_state()
        self.cuts = LoadingCuts(directory, config, env, self.segments, epochs, self.producers, options.recovery_point)
        self.checks = LoadChecks(directory, config, env, self.segments, epochs)
        self.rebuilt_segment = False
        self.is_shortened = self.has_link = self.has_swapped = self.has_later_files = False
        self.stored_start, self.start_epoch = read_recorded_start(directory)
        self._vouched_start = 0 if env.records_starts else options.log_start_offset
        self.gap_offset: int | None = None

    def load(self, names: list[str]) -> tuple[Loaded, int, int, LogOffsetMetadata]:
        """Load the log, whose directory has these file names.

        Returns what the files say of the start, the log start offset, the recovery point and the end.
        """
        stored_start = read_start(self.directory) if self.config.remote_storage_enable and not self.deleting else None
        if stored_start is not None and stored_start > self.options.log_start_offset:
            self.options = replace(self.options, log_start_offset=stored_start)
        swap_files = self._remove_leftovers(names)
        self._finish_swaps(swap_files)
        self._load_with_splits(self._load_segments)
        if self.deleting:
            # It will be removed: neither checked nor preallocated.
            if not len(self.segments):
                self.segments.add(self._new_segment(0))
            recovery_point, end = 0, 0
        else:
            recovery_point, end = self._load_with_splits(self._recover)
            self.segments.active.become_active()
        active = self.segments.active
        self.epochs.truncate_from_end(end)
        first = self.segments.first_base_offset
        assert first is not None
        loaded = self._loaded(first, end, stored_start)
        start = step(NEW, loaded).start
        log_start, local_start = start.offset, max(start.offset, first)
        # The records below a start that is not recorded may be served again, and then need their epochs.
        self.epochs.truncate_from_start(max(start.recorded, stored_start or 0))
        if not self.deleting:
            self._check_epochs(local_start, max(start.recorded, first), recovery_point, end)
        self.producers.remove_stray_snapshots(self.segments.base_offsets())
        # Rebuilding a segment drops the snapshots after it; then "no snapshot" no longer means "no producers".
        # Nor does it for a log with records, whose clean stop wrote one.
        has_lost_snapshots = self.producers.latest_snapshot_offset is None and end > local_start
        clean = self.options.clean and not (self.rebuilt_segment or has_lost_snapshots)
        rebuild_producer_state(self.producers, self.segments, log_start, end, self.env.clock.wall_ms(), clean=clean)
        end_metadata = LogOffsetMetadata(end, active.base_offset, active.size)
        return loaded, log_start, max(recovery_point, local_start), end_metadata

    def _loaded(self, first: int, end: int, remote_start: int | None) -> Loaded:
        begins, local_front = first, 0
        if self.config.remote_storage_enable:
            begins = self._start_by_epochs(first) if remote_start is None else remote_start
            local_front = 0 if watched(os.path.exists, self._in_dir(START_CHECKPOINT)) else first
        return Loaded(
            Stored(self.stored_start, read_missing_front(self.directory), self.start_epoch),
            max(self.options.log_start_offset, begins),
            end,
            is_rewritten=self._is_rewritten(end),
            vouched=self._vouched_start,
            local_front=local_front,
        )

    def _is_rewritten(self, end: int) -> bool:
        """Whether records of a later leader epoch lie below the stored start, which makes it void.

        For a start beyond the end, the last batches are asked too, since their epochs cannot be lost.
        """
        last = max((each.base_offset for each in self.segments if each.size), default=end)
        batches = batch_epochs(self.segments, last, end) if last < end < self.stored_start else ()
        if any(epoch > self.start_epoch for epoch, _ in batches):
            return True
        return (self.epochs.epoch_at(self.stored_start - 1) or -1) > self.start_epoch

    def _check_epochs(self, start: int, earliest: int, recovery_point: int, end: int) -> None:
        if start < end and self.epochs.epoch_at(start) is None and not self.config.remote_storage_enable:
            # Epochs that were restored only from an unrecorded start would confirm that start to the next run.
            start = earliest
        restore_epochs(self.epochs, self.segments, start, end)
        if correct_epochs(self.epochs, self.segments, start, recovery_point, end):
            logger.warning("%s: the leader epoch checkpoint did not match the log, and has been rebuilt", self.tp)

    def _start_by_epochs(self, first_base_offset: int) -> int:
        """Find the start of a tiered log without its own checkpoint, from its leader epochs.

        Either it has all its segments, or that file was lost.
        """
        earliest = self.epochs.earliest_entry
        return first_base_offset if earliest is None else min(first_base_offset, earliest.start_offset)

    # ---- leftovers of deletions, cleanings and splits

    def _remove_leftovers(self, names: list[str]) -> list[str]:
        """Delete `.deleted`, `.cleaned` and swap files that are not complete; returns the valid swap files' names."""
        swaps: list[str] = []
        cleaned: list[str] = []
        for name in names:
            if is_rebuild_marker(name):
                discard_rebuild(self.directory, name)
            elif name == LINK_FILE:
                self.has_link = True
            elif is_seal(name) and not self.options.clean:
                remove_if_torn(self._in_dir(name))
            elif is_seal(name) or name == REMOVALS_FILE:
                continue
            elif name.endswith(DELETED_SUFFIX) and not name.endswith(".checkpoint.deleted"):
                unlink_if_exists(self._in_dir(name))
            elif name.endswith(CLEANED_SUFFIX):
                cleaned.append(name)
            elif name.endswith(SWAP_SUFFIX):
                swaps.append(name)
        # Renaming from .cleaned to .swap goes from the highest offset down: from the lowest .cleaned on, the swap
        # was not complete.
        limit = min((offset_of(name) for name in cleaned), default=None)
        for name in cleaned:
            unlink_if_exists(self._in_dir(name))
        if limit is None:
            return swaps
        for name in swaps:
            if offset_of(name) >= limit:
                unlink_if_exists(self._in_dir(name))
        return [name for name in swaps if offset_of(name) < limit]

    def _finish_swaps(self, swaps: list[str]) -> None:
        """Old segments in the range of complete swap files go; the swap files take their final names."""
        logs = [name for name in swaps if name.endswith(LOG_SUFFIX + SWAP_SUFFIX)]
        if logs:
            low = min(offset_of(name) for name in logs)
            high = max(self._swap_end(offset_of(name)) for name in logs)
            for name in file_names(self.directory):
                if name.endswith(SWAP_SUFFIX) or not is_of_segment(name):
                    continue
                if low <= offset_of(name) < high:
                    logger.info("%s: removing %s, which is replaced by a complete swap file", self.tp, name)
                    unlink_if_exists(self._in_dir(name))
        for name in swaps:
            self.has_swapped = True
            if watched(os.path.exists, self._in_dir(name)):
                watched(fs.replace, self._in_dir(name), self._in_dir(name.removesuffix(SWAP_SUFFIX)))

    def _swap_end(self, base_offset: int) -> int:
        records = FileRecords(offset_file(self.directory, base_offset, LOG_SUFFIX) + SWAP_SUFFIX)
        end = base_offset + 1
        for batch in records.walk():
            end = batch.last_offset + 1
        return end

    # ---- segments

    def _load_segments(self) -> None:
        names = {name for name in file_names(self.directory) if is_of_segment(name)}
        options = self.options
        start = max(options.log_start_offset, self.stored_start)
        bases = segment_bases(names) if self.deleting else self.checks.replace_lost_segments(names, start)
        self.has_later_files |= not bases and any(map(offset_of, names))
        for name in sorted(names):
            if name.endswith(INDEX_SUFFIXES) and offset_of(name) not in bases:
                logger.warning("%s: removing %s, which has no log file", self.tp, name)
                unlink_if_exists(self._in_dir(name))
        for base, following in zip_longest(bases, bases[1:]):
            is_flushed = options.clean or (following is not None and following <= options.recovery_point)
            is_checked = is_flushed and not self.deleting  # the others will be recovered or removed
            if is_marked := is_checked and lacks_index(base, names):
                begin_rebuild(self.directory, base)  # opening creates the missing files
            segment = open_segment(self.directory, base, self.config, self.env)
            self.segments.add(segment)
            if is_checked and following is not None:
                self.checks.check_closed(segment, following, names)
            elif is_checked:
                self.is_shortened |= self.checks.check_last(segment, options.recovery_point, names)
            if is_marked:
                end_rebuild(self.directory, base)

    def _new_producer_state(self) -> ProducerStateManager:
        return ProducerStateManager(self.tp, self.directory, self.env.clock, self.producer_config)

    def _new_segment(self, base_offset: int) -> LogSegment:
        return open_segment(self.directory, base_offset, self.config, self.env, create=True)

    def _load_with_splits(self, step: Callable[[], T]) -> T:
        """Run `step` again after each segment that had to be split because its offsets do not fit its indexes."""
        while True:
            try:
                return step()
            except SegmentOffsetOverflowError as overflow:
                base = overflow.base_offset
                logger.warning("%s: splitting segment %d: %s", self.tp, base, overflow)
                if (segment := self.segments.get(base)) is not None:
                    segment.close_handles()
                unseal(self.directory, [base])
                if len(split_overflowed_segment(self.directory, base)) < 2:
                    raise
                for loaded in self.segments:
                    loaded.close_handles()
                self.segments.clear()
                self._finish_swaps(self._remove_leftovers(file_names(self.directory)))
                self._load_segments()

    # ---- recovery

    def _recover(self) -> tuple[int, int]:
        """Recover what is not known to be flushed, and return the recovery point and the log end offset."""
        has_crashed = not self.options.clean
        if not has_crashed and len(self.segments):
            self._check_clean_end()
        options = self.options
        synced = options.recovery_point
        if not options.clean:
            synced = max(synced, options.synced_offset, (read_link(self.directory) or JournalLink(0)).synced_offset)
            self._recover_unflushed(max(synced, self.checks.flushed_below()), has_crashed=has_crashed)
        is_blank = not len(self.segments) and not self._shows_records()
        end = self._log_end_unless_below_start()
        self.is_shortened |= not is_blank and (end is None or end < synced)
        if end is None:
            self.segments.add(self._new_segment(options.log_start_offset))
            end = options.log_start_offset
            return min(options.recovery_point, end), end
        return (end if options.clean else min(options.recovery_point, end)), end

    def _shows_records(self) -> bool:
        """Whether anything but its segments shows that the log has had a record.

        The files of a log without one are not synced, so a power cut may leave its directory with any of them.
        """
        link = read_link(self.directory) or JournalLink(0)
        offsets = self.options.recovery_point, self.options.log_start_offset, self.stored_start, link.synced_offset
        return any((*offsets, link.term, self.epochs.next_start(0), self.has_later_files))

    def _check_clean_end(self) -> None:
        """Treat the stop as unclean if the log ends below its recovery point.

        A clean stop leaves the end at the recovery point. A shorter log may end in the middle of a batch.
        """
        options = self.options
        end = self.segments.active.base_offset
        with suppress(CorruptRecordError):
            end = self.segments.active.read_next_offset()
        if end < options.recovery_point:
            logger.warning("%s: the log ends at %d, but was flushed up to %d", self.tp, end, options.recovery_point)
            self.options = replace(options, clean=False)

    def _recover_unflushed(self, synced: int, *, has_crashed: bool) -> None:
        """Rebuild the indexes from the recovery point on. What is invalid below `synced` is damage, and stays."""
        pending = self.segments.from_floor(self.options.recovery_point)
        unsynced = self._unsynced_from() if has_crashed and len(pending) > 1 else MAX_INT64
        done = 0
        for number, segment in enumerate(pending):
            if self.options.on_progress is not None:
                self.options.on_progress(len(pending) - number, done)
            done += segment.size
            if self.segments.get(segment.base_offset) is not segment:  # it has been cut off with an earlier one's end
                break
            if number + 1 < len(pending) and self.checks.is_known_damaged(segment):
                self.rebuilt_segment = True
                self.checks.check_in_place(segment, synced)
                continue
            try:
                is_whole = self._recover_segment(segment, synced)
            except UnreadableError as error:
                logger.warning("%s: %s", self.tp, error)
                self.is_shortened |= self.checks.check_in_place(segment, synced)
                continue
            if is_whole and number + 1 < len(pending):
                gap = range(segment.read_next_offset(), pending[number + 1].base_offset)
                if is_lost_end(gap, unsynced):
                    logger.warning("%s: truncating to %d, where its unsynced end has a gap", self.tp, gap.start)
                    self.cuts.cut_after(segment)
                    break
                self._note_gap(gap)
        if self.options.on_progress is not None:
            self.options.on_progress(0, done)

    def _unsynced_from(self) -> int:
        """The offset from which a gap can only be a loss of power's. Other settings commit what is not synced."""
        if not self.config.syncs_by_default:
            return MAX_INT64
        options = self.options
        explained = options.recovery_point, options.log_start_offset, options.explained_below, self.stored_start
        return unsynced_from(self.directory, (*explained, self.checks.flushed_below()))

    def _note_gap(self, gap: range) -> None:
        options = self.options
        if self.gap_offset is None and max(gap.start, options.recovery_point, options.log_start_offset) < gap.stop:
            self.gap_offset = gap.start
            logger.warning("%s: offsets %d to %d are missing", self.tp, gap.start, gap.stop - 1)

    def _recover_segment(self, segment: LogSegment, synced: int) -> bool:
        """Rebuild the segment's indexes. Returns False if it is damaged, or has been cut."""
        self.rebuilt_segment = True
        unseal(self.directory, [segment.base_offset])
        producers = self._new_producer_state()
        rebuild_producer_state(
            producers,
            self.segments,
            self.options.log_start_offset,
            segment.base_offset,
            self.env.clock.wall_ms(),
        )
        try:
            intact = scan_segment(segment, producers, self.epochs, is_in_tail=True)
        except SegmentOffsetOverflowError:
            if self._keep_damage(segment, synced):
                return False
            raise
        except OffsetsOutOfOrderError as error:
            if not self._keep_damage(segment, synced):
                logger.warning("%s: emptying segment %d: %s", self.tp, segment.base_offset, error)
                self.cuts.cut_tail(segment, None)
            return False
        is_whole = intact.size == segment.size
        if (not is_whole or _skips(segment, synced - 1)) and self._keep_damage(segment, synced):
            return False
        if is_whole:
            segment.finish_recovery(intact.size, intact.largest)
        else:
            self.cuts.cut_tail(segment, intact)
        # Not synced: if it is lost or torn at another crash, this is done again.
        producers.take_snapshot(sync=False)
        return is_whole

    def _keep_damage(self, segment: LogSegment, synced: int) -> bool:
        """Record the damage that a segment has below `synced`, and cut only a torn tail. False if it has none."""
        base, following = segment.base_offset, self.segments.higher(segment.base_offset)
        if synced <= max(base, self.options.log_start_offset, self.stored_start):  # a recovery point follows the start
            return False
        end = MAX_INT64 if following is None else following.base_offset
        kept = kept_part(segment.records, base, min(synced, end))
        if end < synced or kept.end_offset < end == synced:  # all of it was synced
            kept = KeptPart(segment.size, end, kept.has_damage or kept.size < segment.size)
        if kept.has_damage:
            if kept.size < segment.size:
                self.cuts.cut_tail(segment, IntactPart(kept.size, kept.end_offset, segment.max_timestamp))
            elif kept.end_offset < end:
                self.cuts.cut_after(segment)
            self.checks.check_damaged(segment, kept.end_offset)
        return kept.has_damage

    def _log_end_unless_below_start(self) -> int | None:
        """The log end offset; None, with everything dropped, if there is no segment or it ends before the start."""
        if not len(self.segments):
            return None
        end = self.segments.active.read_next_offset()
        start = self.options.log_start_offset
        if end >= start:
            return end
        logger.warning("%s: dropping all segments: they end at %d, before the log start offset %d", self.tp, end, start)
        self.cuts.start_over(start)
        return None

    def _in_dir(self, name: str) -> str:
        return os.path.join(self.directory, name)


def _skips(segment: LogSegment, offset: int) -> bool:
    """Whether a scanned segment's batches pass over an offset, as if a base offset had changed."""
    found = segment.translate_offset(offset) if offset >= segment.base_offset else None
    return found is not None and found.offset > offset
