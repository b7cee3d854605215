"""The files of one log: segments that are appended to, read, rolled, flushed, cut and deleted.

This is the lower half of `PartitionLog`: it knows nothing of high watermarks, epochs or producers. Methods that change
something are called under the partition log's lock; `read` needs none.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from threading import Lock
from typing import TYPE_CHECKING

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.directory.watch import DiskWatch
from odradek.log.errors import CorruptIndexError, CorruptRecordError, LogError, OffsetOutOfRangeError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import unlink_all_but
from odradek.log.files.names import DELETED_SUFFIX
from odradek.log.files.open_file_bound import DEFAULT_OPEN_FILES, OpenFileBound
from odradek.log.files.seals import unseal
from odradek.log.files.spare_descriptors import with_spare
from odradek.log.journal.tail import UnsyncedTail
from odradek.log.journal.writer import Journal
from odradek.log.partition.local.background import BackgroundWrites
from odradek.log.partition.local.changes import APPEND, UNWATCHED
from odradek.log.partition.local.fetch_data import EMPTY_RANGE, FetchDataInfo
from odradek.log.partition.local.newest import NewestBytes
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.local.read_checks import MUST_WAIT, CheckedRead, RecentReads
from odradek.log.segments.batch_scan import EpochAt
from odradek.log.segments.checked import CheckedRanges
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.offset_index import OffsetPosition
from odradek.log.segments.segment import LogSegment, delete_segment_files
from odradek.log.segments.txn_index import AbortedTxn
from odradek.log.segments.window import CLOSED
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched
from odradek.platform.files import HeldError, remove_tree, waiting_at_most
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.news import News

if TYPE_CHECKING:
    from odradek.platform.chance import Chance
    from odradek.timer.clock import Clock
    from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("log.partition.local.local_log")

_MAKING_LOCKS = Lock()
HELD_RETRY_MS = 500
"""Until the next attempt at a deletion or rename that the holder of a file has refused."""

Mark = tuple[bytes, bool]
"""The id of a topic that refuses producers, and whether it is closed. Otherwise it is being filled."""


class LogEnvironment:
    """What all logs of a broker share: time, background work, the bound on open files, and whom to tell of I/O errors.

    `on_io_error(log_dir, message, error)` takes a log directory offline.
    """

    def __init__(
        self,
        clock: Clock,
        scheduler: Scheduler,
        *,
        chance: Chance,
        bound: OpenFileBound | None = None,
        on_io_error: Callable[[str, str, OSError], None] | None = None,
        metrics: Metrics = NULL_METRICS,
    ) -> None:
        self.clock = clock
        self.scheduler = scheduler
        self.disks = DiskWatch(clock)
        self.journals: dict[str, Journal] = {}
        """By the path of the log directory, if it has one. They are added before its logs are loaded."""
        self.writes = BackgroundWrites(scheduler)
        self.bound = bound if bound is not None else OpenFileBound(DEFAULT_OPEN_FILES)
        self.on_io_error = on_io_error
        self.newest = NewestBytes()
        self.written_ns: dict[TopicPartition, int] = {}
        """The monotonic time of each log's last append, if this process has made one. Lock-free: single operations."""
        self.revision = object()
        """Lock-free: replaced after the settings or the topic id of a log have changed."""
        self.records_starts = False
        """True for a broker, whose logs get their start from a checkpoint without a checksum. Anybody else who opens a
        log vouches for the start that they pass."""
        self.flush_times = metrics.histogram("kafka.log", "LogFlushStats", "LogFlushRateAndTimeMs")
        self.damage_found = metrics.meter("kafka.log", "LogScrubber", "DamagedRangesFoundPerSec")
        self.damage_repaired = metrics.meter("kafka.log", "LogScrubber", "DamagedRangesRepairedPerSec")
        self.files_rebuilt = metrics.meter("kafka.log", "LogScrubber", "FilesRebuiltPerSec")
        self.records_set_aside = metrics.meter("kafka.server", "ReplicaManager", "RecordsSetAsidePerSec")
        self.damage_listeners: list[Callable[[TopicPartition], None]] = []
        """Called on the scheduler after the record of a log's damage has changed."""
        self.on_suspicion: Callable[[TopicPartition, int | None], None] = lambda *_: None
        """Gets an offset whose segment should be checked at once, or None for all. It must not block."""
        self.on_unchecked: Callable[[TopicPartition, int], None] = lambda *_: None
        """The same for a new segment, whose check is not urgent."""
        self.seals_segments = False
        """True for a broker. A seal tells its next start what a closed segment has lost."""
        self.chance = chance
        self.faults = News(clock)
        """What goes wrong again and again without taking a directory offline: for the log."""
        self.is_config_current: Callable[[TopicPartition, bytes | None, LogConfig], bool] = lambda *_: True
        """Asked with a log's partition, topic id and config after that config has condemned records, and before they
        are deleted. It may wait, so no lock is held."""
        self.may_expire: Callable[[TopicPartition], bool] = lambda _: True
        """False while the remote store may know later settings for a log that is not tiered. It does not block."""
        self.spares_expired: Callable[[TopicPartition, bytes | None], bool] = lambda *_: False
        """Asked with a log's partition and topic id after `retention.ms` has condemned records in the background, and
        before `is_config_current`. True keeps them. It may wait too."""
        self.removable_below: Callable[[TopicPartition], int] = lambda _: MAX_INT64
        """Asked before a cleaning: the other replicas still need the tombstones and markers from this offset on. It
        may wait too."""
        self.marks: dict[str, Mark] = {}
        """The topics that are closed or being filled with a copy. Lock-free: single look-ups and changes."""
        self.copies: dict[str, tuple[int, ...] | None] = {}
        """The topics that were filled, with the offset below which each partition may have gap batches. None for one
        that is still being filled. Lock-free in the same way."""

    def schedule_in(self, log_dir: str, name: str, work: Callable[[], None], delay_ms: int = 0) -> None:
        """Have background work done in a log directory. A dragging one does not use up the scheduler's threads."""
        self.scheduler.schedule_once(name, self.disks[log_dir].in_background(work), delay_ms)

    def jitter_ms(self, config: LogConfig) -> int:
        """How much earlier than `segment.ms` a new segment rolls, drawn once per segment."""
        limit = min(config.segment_jitter_ms, config.segment_ms)
        return self.chance.randrange(limit) if limit > 0 else 0


def open_segment(
    directory: str, base_offset: int, config: LogConfig, env: LogEnvironment, *, create: bool = False
) -> LogSegment:
    """A segment of the files in `directory`, or of new ones."""
    return LogSegment(
        directory,
        base_offset,
        config,
        env.clock.wall_ms(),
        create=create,
        jitter_ms=env.jitter_ms(config),
        bound=env.bound,
    )


class LocalLog:
    """Segments, log end offset and recovery point of one partition directory."""

    __slots__ = (
        "_flush_lock",
        "_named",
        "_reads",
        "changes",
        "config",
        "directory",
        "end",
        "env",
        "last_flushed_ms",
        "log_dir",
        "recovery_point",
        "segments",
        "synced",
        "tail",
        "topic_partition",
        "truncations",
    )

    def __init__(
        self,
        directory: str,
        topic_partition: TopicPartition,
        config: LogConfig,
        segments: LogSegments,
        recovery_point: int,
        next_offset: LogOffsetMetadata,
        env: LogEnvironment,
    ) -> None:
        self.directory = directory
        self.topic_partition = topic_partition
        self.config = config
        self.segments = segments
        self.recovery_point = recovery_point
        self.end = next_offset
        self.synced = next_offset if recovery_point == next_offset.message_offset else LogOffsetMetadata(recovery_point)
        """The records below this outlast a loss of power. It passes the recovery point, which needs the indexes too."""
        self.tail: UnsyncedTail | None = None
        """The appends that the journal's next round takes. Without it, the next sync is the log's own."""
        self._named: LogSegment | None = None  # the newest segment whose directory entry `sync` has covered
        self.changes = UNWATCHED
        """A broker's partition replaces this with its own."""
        self.env = env
        self.log_dir = env.disks[self.parent_dir]
        self.last_flushed_ms = segments.active.created_ms
        # A file counts as clean from the start of its sync, so a second flush has to wait for the first.
        self._flush_lock: TracedLock | None = None  # made at the first flush: thousands of logs are idle
        self._reads: RecentReads | None = None
        self.truncations = 0
        """Tells a flush, which holds no lock, that offsets may have other records than when it began."""

    # ---- facts

    @property
    def parent_dir(self) -> str:
        return os.path.dirname(self.directory)

    @property
    def name(self) -> str:
        return os.path.basename(self.directory)

    @property
    def log_end_offset(self) -> int:
        return self.end.message_offset

    @property
    def unflushed_messages(self) -> int:
        return self.end.message_offset - self.recovery_point

    def update_log_end_offset(self, offset: int) -> None:
        active = self.segments.active
        self.end = LogOffsetMetadata(offset, active.base_offset, active.size)
        if self.recovery_point > offset:
            self.recovery_point = offset
        if self.synced.message_offset >= offset:
            self.synced = self.end
        self.changes.announce()

    def drop_decisions(self) -> None:
        """Drop the cached decisions that appends rest on, after a change of the settings or the topic id."""
        self.segments.active.window = CLOSED
        self.env.revision = object()

    # ---- appending

    def append(
        self,
        first_offset: int,
        last_offset: int,
        max_timestamp: int,
        offset_of_max_timestamp: int,
        records: bytes | bytearray | memoryview,
    ) -> None:
        """Write to the active segment and move the log end offset behind `last_offset`. Raises `OSError`."""
        active = self.segments.active
        if (now_ns := self.env.clock.monotonic_ns()) >= active.checked.renew_ns:
            active.checked.begin_writes(first_offset, active.size, now_ns)
        position = active.append(first_offset, last_offset, max_timestamp, offset_of_max_timestamp, records)
        self.end = tuple.__new__(LogOffsetMetadata, (last_offset + 1, active.base_offset, active.records.size))
        if self.tail is not None and not self.tail.add(records):
            self.tail = None
        self.log_dir.appended += len(records)
        self.env.written_ns[self.topic_partition] = now_ns
        changes = self.changes
        if (watchers := changes.of_end or changes.of_committed) or changes.newest:
            self.env.newest.add(changes, bool(watchers), first_offset, position, records, now_ns)
            changes.announce(APPEND)
        if self.env.disks.reserves.is_tight:
            self.env.disks.reserves.spend(self.log_dir.path)

    def roll(self, expected_next_offset: int = 0) -> LogSegment:
        """Seal the active segment and start a new one at max(`expected_next_offset`, log end offset).

        If the active segment is empty and has that base offset already, its files are recreated. Raises `LogError` if
        another segment has that base offset or a higher one.
        """
        base_offset, self.tail = max(expected_next_offset, self.log_end_offset), None
        active = self.segments.active
        existing = self.segments.get(base_offset)
        if existing is not None:
            if active.base_offset != base_offset or active.size:
                raise LogError(
                    f"{self.topic_partition}: cannot roll to a new segment at offset {base_offset}: a segment with "
                    "this base offset exists"
                )
            logger.warning("%s: recreating the empty active segment %d", self.topic_partition, base_offset)
            self.remove_and_delete([existing], asynchronously=False, reason="roll of an empty segment")
        elif base_offset < active.base_offset:
            raise LogError(
                f"{self.topic_partition}: cannot roll to a new segment at offset {base_offset}, below the active "
                f"segment's base offset {active.base_offset}"
            )
        else:
            active.become_inactive()
            if self.recovery_point >= self.log_end_offset:
                # No flush and no recovery will cover it again, and retention relies on the closing entry.
                active.time_index.flush()
                if active.records.dirty:  # a recovery has rewritten its files, or its preallocated tail was cut
                    active.flush()
        delete_segment_files(self.directory, base_offset)
        segment = self.new_segment(base_offset)
        self.segments.add(segment)
        self.end = LogOffsetMetadata(self.log_end_offset, base_offset, 0)
        self.changes.announce()
        return segment

    def new_segment(self, base_offset: int) -> LogSegment:
        """Create the files of an empty segment; it is not in the map yet."""
        return open_segment(self.directory, base_offset, self.config, self.env, create=True)

    # ---- reading

    def read(
        self,
        start_offset: int,
        max_length: int,
        limit: LogOffsetMetadata,
        *,
        min_one_message: bool,
        include_aborted: bool,
        stop: int = MAX_INT64,
        epoch_at: EpochAt | None = None,
        may_wait: bool = True,
    ) -> FetchDataInfo:
        """Read below `limit` from `start_offset` on, within one segment, and not into the damage at offset `stop`.

        Raises `OffsetOutOfRangeError`, and `CorruptRecordError` for a failure of the checks in `read_checks.py`.
        Unless it `may_wait`, it returns `MUST_WAIT` instead of making them.
        """
        end = self.end
        segments = self.segments
        segment = segments.floor(start_offset)
        if start_offset > end.message_offset or segment is None:
            raise OffsetOutOfRangeError(
                f"{self.topic_partition}: offset {start_offset} is out of range; the log has segments from offset "
                f"{segments.first_base_offset} to {end.message_offset}"
            )
        if start_offset == limit.message_offset:
            return _nothing(limit, include_aborted)
        if start_offset > limit.message_offset:
            return _nothing(self.offset_metadata(start_offset), include_aborted)
        if limit.segment_base_offset < 0:
            limit = self.offset_metadata(limit.message_offset)
        now, reads = self.env.clock.monotonic_ns(), self._reads
        if reads is None:
            reads = self._reads = RecentReads()
        is_fresh = reads.is_fresh(start_offset, end.message_offset, now) and stop == MAX_INT64
        is_repeated = not is_fresh and reads.is_repeated(start_offset, now, may_wait)
        while segment is not None:
            base = segment.base_offset
            if base < limit.segment_base_offset:
                max_position = segment.records.size
            elif base == limit.segment_base_offset:
                max_position = limit.relative_position
            else:
                break
            try:
                if is_fresh:
                    found = segment.read(start_offset, max_length, max_position, min_one_message=min_one_message)
                else:
                    checked = CheckedRead(
                        segment, start_offset, self._end_of(segment, end), stop, epoch_at, now, self.env.disks
                    ).run(max_length, max_position, min_one_message, is_repeated=is_repeated, may_wait=may_wait)
                    if isinstance(checked, FetchDataInfo):
                        return MUST_WAIT
                    found = checked
            except (CorruptRecordError, CorruptIndexError) as error:
                raise self.suspect(segment, error) from error
            if stop != MAX_INT64 and (base >= stop or (found is None and segment.broken)):
                raise CorruptRecordError(f"{self.topic_partition} is damaged at offset {stop}")
            if found is not None:
                place = tuple.__new__(LogOffsetMetadata, (start_offset, base, found.position))
                info = FetchDataInfo(place, found.records, found.first_entry_incomplete)
                if include_aborted:
                    info.aborted_transactions = self._aborted(start_offset, segment, found.position, found.records.size)
                return info
            segment = segments.higher(base)
        # Everything from start_offset on has been compacted away, or lies behind the limit.
        return _nothing(end if segment is None else LogOffsetMetadata(start_offset), include_aborted)

    def _end_of(self, segment: LogSegment, end: LogOffsetMetadata) -> tuple[int, int]:
        """The position and the offset after its batches, in a log that ends at `end`."""
        if segment.base_offset == end.segment_base_offset:
            return end.relative_position, end.message_offset
        following = self.segments.higher(segment.base_offset)
        return segment.size, end.message_offset if following is None else following.base_offset

    def suspect(self, segment: LogSegment, error: LogError) -> CorruptRecordError:
        segment.checked = CheckedRanges()
        self.env.on_suspicion(self.topic_partition, segment.base_offset)
        return CorruptRecordError(str(error))

    def _aborted(self, start_offset: int, segment: LogSegment, position: int, size: int) -> Sequence[AbortedTxn]:
        # An index entry is trusted only as far as the batch that it points to confirms it.
        try:
            bound = segment.offset_index.upper_bound(OffsetPosition(start_offset, position), size)
            batch = (
                None if bound is None or bound.position < position + size else segment.records.batch_at(bound.position)
            )
        except (CorruptRecordError, CorruptIndexError):
            bound = batch = None
        upper = bound.offset if bound and batch and start_offset < batch.offset <= bound.offset else None
        if upper is None:
            following = self.segments.higher(segment.base_offset)
            upper = self.log_end_offset if following is None else following.base_offset
        return self.collect_aborted(start_offset, upper, segment)

    def collect_aborted(self, start_offset: int, upper: int, segment: LogSegment | None) -> list[AbortedTxn]:
        """Entries of the transaction indexes from `segment` on that overlap [start_offset, upper)."""
        found: list[AbortedTxn] = []
        while segment is not None:
            try:
                aborted, complete = segment.aborted_txns(start_offset, upper)
            except CorruptIndexError as error:
                raise self.suspect(segment, error) from error
            found.extend(aborted)
            if complete:
                break
            segment = self.segments.higher_with_aborts(segment.base_offset)
        return found

    def offset_metadata(self, offset: int) -> LogOffsetMetadata:
        """The place of `offset`; without one if it is beyond the log end or before the first segment."""
        end = self.end
        if offset == end.message_offset:
            return end
        segment = self.segments.floor(offset)
        inside = segment is not None and offset < end.message_offset
        while segment is not None:
            try:
                position = segment.position_of(offset)
            except (CorruptRecordError, CorruptIndexError) as error:
                self.suspect(segment, error)
                position = 0  # as a limit, that hides records and exposes none
            if position is not None:
                return LogOffsetMetadata(offset, segment.base_offset, position)
            segment = self.segments.higher(segment.base_offset)
        # Offsets may be missing right before the log end; what would stand there ends where the log does.
        return end._replace(message_offset=offset) if inside else LogOffsetMetadata(offset)

    # ---- flushing

    def flush(self, offset: int, *, sync_name: bool = True) -> None:
        """fsync every segment with data between the recovery point and `offset`. Raises `OSError`.

        Without `sync_name`, the caller syncs the directory.
        """
        with self._lock_of_flushes():
            new_name = False
            for segment in self.segments.between(self.recovery_point, offset):
                new_name |= self._timed_flush(segment, segment.flush) and segment.base_offset >= self.recovery_point
            if new_name and sync_name:
                fsync_directory(self.directory)

    def sync(self, offset: int, since: int | None = None) -> None:
        """`flush` without the indexes, which a recovery rebuilds. `since` replaces the recovery point.

        Raises `OSError`.
        """
        with self._lock_of_flushes():
            segments = self.segments.between(self.recovery_point if since is None else since, offset)
            for segment in segments:
                self._timed_flush(segment, segment.records.flush)
            if segments and segments[-1] is not self._named:
                fsync_directory(self.directory)
                self._named = segments[-1]

    def note_new_name(self) -> None:
        """Have the next `sync` cover the directory, which has a new file."""
        with self._lock_of_flushes():
            self._named = None

    def note_durable_names(self) -> None:
        """Have `sync` leave the directory out until it has a new file. Only a loader may call this."""
        self._named = self.segments.active

    def _lock_of_flushes(self) -> TracedLock:
        if self._flush_lock is None:
            with _MAKING_LOCKS:
                self._flush_lock = self._flush_lock or TracedLock()
        return self._flush_lock

    def _timed_flush(self, segment: LogSegment, flush: Callable[[], bool]) -> bool:
        clock = self.env.clock
        started = clock.monotonic_ns()
        try:
            wrote = flush()
        except FileNotFoundError:
            # Retention or a truncation may have removed it meanwhile; then there is nothing to keep.
            if self.segments.get(segment.base_offset) is segment:
                raise
            return False
        self.env.flush_times.update((clock.monotonic_ns() - started) / 1_000_000)
        return wrote

    def mark_flushed(self, offset: int) -> None:
        """Raise the recovery point after `flush`. Raises `OSError`."""
        if offset > self.recovery_point:
            # `flush` holds no lock: a roll may have added a closing entry since.
            for segment in self.segments.between(self.recovery_point, offset):
                if segment is not self.segments.active:
                    segment.time_index.flush()
            self.recovery_point = offset
            self.last_flushed_ms = self.env.clock.wall_ms()

    # ---- cutting and deleting. `log/deletion/cuts.py` has the order of these steps, and the syncs between them.

    def truncate_to(self, offset: int) -> list[LogSegment]:
        """Drop everything from `offset` on; returns the segments that left the map (deleted in the background)."""
        self.truncations += 1
        doomed = [segment for segment in self.segments if segment.base_offset > offset]
        self.remove_and_delete(doomed[::-1], asynchronously=True, reason=f"truncation to {offset}")
        self.segments.active.truncate_to(offset)
        self.update_log_end_offset(offset)
        return doomed

    def remove_all_files(self, reason: str) -> list[LogSegment]:
        """Delete the files of all segments in the background, and return the segments.

        The map keeps the segments for readers until `start_at`.
        """
        self.truncations += 1
        doomed = list(self.segments)
        logger.info("%s: deleting segments %s: %s", self.topic_partition, self.segments.base_offsets()[::-1], reason)
        self.delete_files(doomed[::-1], asynchronously=True)
        return doomed

    def start_at(self, offset: int) -> None:
        delete_segment_files(self.directory, offset)
        segment = self.new_segment(offset)
        segment.records.unused = False  # what it takes the place of may be on the disk
        self.segments.replace_all(segment)
        self.update_log_end_offset(offset)

    def remove_and_delete(self, segments: Sequence[LogSegment], *, asynchronously: bool, reason: str) -> None:
        """Take `segments` out of the map and delete their files, in the background after `file.delete.delay.ms`."""
        if not segments:
            return
        logger.info("%s: deleting segments %s: %s", self.topic_partition, [s.base_offset for s in segments], reason)
        for segment in segments:
            self.segments.remove(segment.base_offset)
        self.delete_files(segments, asynchronously=asynchronously)

    def delete_files(self, segments: Sequence[LogSegment], *, asynchronously: bool) -> None:
        """Delete the files of segments that are not in the map any more."""
        unseal(self.directory, (segment.base_offset for segment in segments), sync=False)
        if not asynchronously:
            for segment in segments:
                segment.delete_files()
            return
        for segment in segments:
            segment.change_suffix(DELETED_SUFFIX)
            # A deleted segment goes on to serve the ranges that are out; its indexes have no more use.
            segment.close_handles()

        def delete() -> None:
            try:
                with waiting_at_most(0):
                    for segment in segments:
                        segment.delete_files()
            except HeldError:
                self.env.schedule_in(self.parent_dir, "delete-file", delete, HELD_RETRY_MS)
            except OSError as error:
                self.io_error(f"deleting segments of {self.topic_partition}", error)

        is_pressed = self.env.disks.is_pressed(self.parent_dir, self.topic_partition.topic)
        delay_ms = 0 if is_pressed else self.config.file_delete_delay_ms
        self.env.schedule_in(self.parent_dir, "delete-file", delete, delay_ms)

    def io_error(self, message: str, error: OSError) -> None:
        """Report a failing disk."""
        logger.error("%s: I/O error while %s: %s", self.parent_dir, message, error)
        if self.env.on_io_error is not None:
            self.env.on_io_error(self.parent_dir, message, error)

    def renamed(self, directory: str) -> None:
        """Point the log and its segments to `directory`, after its directory has been renamed."""
        self.directory = directory
        for segment in self.segments:
            segment.moved(directory)

    def delete_directory(self) -> None:
        """Remove the partition directory and everything in it."""
        self.close_handles()
        with_spare(lambda: watched(remove_tree, self.directory))
        fsync_directory(self.parent_dir)

    def delete_all_but(self, kept: str) -> None:
        """Remove all files of a deleted log except one. The next start finds the directory, and deletes it again."""
        self.close_handles()
        unlink_all_but(self.directory, kept)

    def close(self) -> None:
        for segment in self.segments:
            segment.close()

    def close_handles(self) -> None:
        for segment in self.segments:
            segment.close_handles()


def _nothing(at: LogOffsetMetadata, include_aborted: bool) -> FetchDataInfo:
    return FetchDataInfo(at, EMPTY_RANGE, aborted_transactions=[] if include_aborted else None)
