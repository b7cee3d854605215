"""Moves of logs between log directories: where a partition is wanted, and the exchange of a log for its copy.

The copy is a "future" log, in a directory named `topic-partition.<32 hex>-future`. While it is made, the cleaner stays
off the log: what is copied must not change underneath.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import suppress

from odradek.log.cleaner.manager import CleanerManager
from odradek.log.deletion.directories import DeletionQueue
from odradek.log.directory.identity import LogDirLayoutError
from odradek.log.errors import LogDirNotFoundError, StorageError
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.names import DirectoryKind, current_dir_name, renamed_dir_name, spare_dir_name
from odradek.log.management.log_table import LogTable
from odradek.log.management.maintenance import LogMaintenance
from odradek.log.management.metrics import LogMetrics
from odradek.log.partition.damage import damage_of
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance
from odradek.platform.disk import watched
from odradek.platform.files import long_path, waiting_at_most

logger = logging.getLogger("log.management.moves")


class LogMoves:
    """Moves logs between log directories.

    `live_dirs` gives the paths of the log directories in use; `cleaner` is None if there is none.
    """

    def __init__(
        self,
        table: LogTable,
        live_dirs: Callable[[], list[str]],
        maintenance: LogMaintenance,
        deletions: DeletionQueue,
        metrics: LogMetrics,
        cleaner: CleanerManager | None,
        chance: Chance,
    ) -> None:
        self._table = table
        self._live_dirs = live_dirs
        self._maintenance = maintenance
        self._deletions = deletions
        self._metrics = metrics
        self._cleaner = cleaner
        self._chance = chance
        self._preferred: dict[TopicPartition, str] = {}

    # ---- the wanted directory

    def prefer(self, tp: TopicPartition, path: str) -> None:
        """Note where AlterReplicaLogDirs wants `tp`; not noted if a log of `tp` is there already."""
        path = long_path(path)
        if path not in self._live_dirs():
            raise LogDirNotFoundError(f"{path} is not a live log directory of this broker")
        with self._table.lock:
            for log in (self._table.get(tp), self._table.get(tp, is_future=True)):
                if log is not None and log.parent_dir == path:
                    return
            self._preferred[tp] = path

    def preferred_dir(self, tp: TopicPartition) -> str | None:
        return self._preferred.get(tp)

    def satisfied(self, tp: TopicPartition) -> None:
        """Forget a partition's preferred directory, since its log has been made there or the partition has gone."""
        self._preferred.pop(tp, None)

    def check_future(self, tp: TopicPartition) -> None:
        """Raises `LogDirNotFoundError` if there is nowhere to move `tp` to."""
        preferred = self._preferred.get(tp)
        current = self._table.get(tp)
        if preferred is None:
            raise LogDirNotFoundError(f"no destination log directory was requested for {tp}")
        if current is not None and current.parent_dir == preferred:
            raise LogDirNotFoundError(f"{tp} is already in {preferred}, the requested log directory")

    # ---- the cleaner

    def pause_cleaning(self, tp: TopicPartition) -> None:
        """Stop cleaning a partition, before a future log is made or when one was found at the start."""
        if self._cleaner is not None:
            self._cleaner.abort_and_pause(tp)

    def resume_cleaning(self, tp: TopicPartition) -> None:
        """Clean a partition again, once its future log has become the current one or is given up."""
        if self._cleaner is not None:
            self._cleaner.resume(tp)

    # ---- the exchange

    def replace_current(self, tp: TopicPartition) -> PartitionLog:
        """The future log has caught up: it becomes the log, and the old one is deleted. Returns the new log.

        The caller sees to it that nothing is appended meanwhile. The new name is durable before the old log goes, so
        that no crash leaves the partition without a log; one in between leaves it with two (`add_found`). Raises
        `StorageError`: if the new directory fails nothing has changed, if the old one fails the exchange has happened.
        After `HeldError` nothing has changed either.
        """
        with waiting_at_most(0):
            self._deletions.free_name(current_dir_name(tp))
        with self._table.lock:
            source = self._table.current.get(tp)
            future = self._table.future.get(tp)
            if future is None:
                raise StorageError(
                    f"{tp}: there is no future log to replace the current log, so the move between log directories "
                    "cannot complete"
                )
            if future.topic_id is None and source is not None and source.topic_id is not None:
                # A crash at the start of the move can leave it without one.
                future.metadata_file.assign(source.topic_id)
            _sync_topic_id(future)
            if source is not None:
                with suppress(StorageError):  # reported: the exchange goes on without that directory
                    _sync_topic_id(source)
            if source is not None and (
                source.config.syncs_by_default
                or max(source.recovery_point, source.local.synced[0]) > future.recovery_point
            ):
                future.flush()  # what is durable, or becomes so by a sync that is under way, stays so
            future_tags = self._metrics.tags_of(future)
            with waiting_at_most(0):  # the caller has the partition's lock
                future.rename_dir(current_dir_name(tp))
            self._metrics.remove_tags(future_tags)
            if source is not None:
                future.offsets.update_high_watermark(source.high_watermark)
                self._metrics.remove_log(source)
            self._table.replace_current(tp)
            self._metrics.add_log(future)
        if self._cleaner is not None and source is not None:
            self._cleaner.move_position(tp, source.parent_dir, future.parent_dir)
        self.resume_cleaning(tp)
        self._maintenance.checkpoint(future.parent_dir)
        if source is not None:
            self._retire(source)
        logger.info("%s: moved the log to %s", tp, future.directory)
        return future

    def _retire(self, source: PartitionLog) -> None:
        self._deletions.retire(source, renamed_dir_name(source.topic_partition, DirectoryKind.DELETE, self._chance))
        self._maintenance.checkpoint(source.parent_dir)

    # ---- an exchange that a crash has interrupted

    def add_found(self, log: PartitionLog) -> None:
        """Take in a current or future log at the start. Raises `LogError` for a second one that is no copy.

        Of two copies the longer one is used. The other is set aside as a stray, not deleted: somebody may have put it
        there by hand.
        """
        tp = log.topic_partition
        other = None if log.is_future else self._table.get(tp)
        if other is not None:
            spare, kept = sorted((log, other), key=_rank)
            if _continues(kept, spare):
                self._table.pop(tp, is_future=False)
                self._metrics.remove_log(other)
                self._set_aside(spare, kept)
                log = kept
        self._table.add(log)
        self._metrics.add_log(log)

    def _set_aside(self, spare: PartitionLog, kept: PartitionLog) -> None:
        tp = spare.topic_partition
        with suppress(StorageError):  # reported: that directory goes offline, and the broker starts without it
            kept.flush()
            spare.rename_dir(spare_dir_name(tp, self._chance))
            # Network and FUSE mounts of one directory differ in their device.
            if not watched(os.path.isdir, kept.directory):
                spare.rename_dir(current_dir_name(tp))
                raise LogDirLayoutError(
                    f"{kept.directory} and {spare.directory} are the same directory; list it once in log.dirs"
                )
            logger.warning(
                "%s: found two logs; using %s and keeping %s as a stray", tp, kept.directory, spare.directory
            )
        spare.close_handles()
        self._table.strays[tp] = spare


def _sync_topic_id(log: PartitionLog) -> None:
    """Make the log's topic id durable.

    `add_found` recognizes two copies by their topic id, which is not durable in a log that was never flushed.
    """
    log.metadata_file.maybe_flush()
    with log.access.io("syncing partition.metadata"):
        fsync_directory(log.directory)


def _rank(log: PartitionLog) -> tuple[int, int, int, bool]:
    """Orders the copies of a log: by length, and then by how few of their offsets are damaged."""
    damaged = sum(each.last_offset + 1 - each.first_offset for each in damage_of(log))
    return _whole_up_to(log), -damaged, log.size, log.topic_id is not None


def _whole_up_to(log: PartitionLog) -> int:
    return log.log_end_offset if log.losses.gap_offset is None else log.losses.gap_offset


def _continues(longer: PartitionLog, shorter: PartitionLog) -> bool:
    """Whether both are of one topic, and the same leader wrote the offset with which `shorter` ends (KIP-101)."""
    end = _whole_up_to(shorter)
    if end == 0 and shorter.topic_id is None:
        return True  # a loss of power may have left nothing of it, not even its topic's id
    if longer.topic_id is None or longer.topic_id != shorter.topic_id:
        return False
    epochs = longer.leader_epoch_cache.entries
    if end <= max(longer.log_start_offset, epochs[0].start_offset if epochs else 0):
        return True  # `shorter` holds only deleted records, whose epochs are forgotten
    written = [entry.epoch for entry in shorter.leader_epoch_cache.entries if entry.start_offset < end]
    if not written:
        return end == shorter.log_start_offset
    epoch, epoch_end = longer.end_offset_for_epoch(written[-1])
    return epoch == written[-1] and epoch_end >= end
