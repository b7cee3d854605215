"""What happens to all logs of a broker regularly: retention, flushing, expiry of producers, offset checkpoints."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial

from odradek.log.cleaner.manager import CleanerManager
from odradek.log.config import MAX_INT64
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import LogError, StorageError
from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.log.management.log_table import LogTable
from odradek.log.management.set_aside import recount_set_aside
from odradek.log.management.settings import LogManagerSettings
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.timer.news import News, of_error

logger = logging.getLogger("log.management.maintenance")

EMPTYING_MS = 30_000
"""How long a record stays in the journal, where a deletion does not reach it. Linux writes pages out as often."""


class LogMaintenance:
    """Runs retention, flushes and checkpoints for all logs.

    `live_dirs` gives the log directories that have not failed; `report_failure(path, message)` takes one offline.

    `cleaner` says which logs are being cleaned.
    """

    def __init__(
        self,
        table: LogTable,
        live_dirs: Callable[[], Iterable[LogDir]],
        env: LogEnvironment,
        settings: LogManagerSettings,
        report_failure: Callable[[str, str], None],
        cleaner: CleanerManager | None = None,
    ) -> None:
        self._table = table
        self._live_dirs = live_dirs
        self._env = env
        self._settings = settings
        self._report_failure = report_failure
        self._cleaner = cleaner
        self._failures = News(env.clock)

    def schedule(self) -> None:
        """Start the background tasks with Kafka's intervals. Each directory has its own, since one may hang."""
        settings = self._settings
        delay, expiration_ms = settings.initial_task_delay_ms, settings.producer_expiration_check_ms
        emptying_ms = EMPTYING_MS if settings.has_journals else MAX_INT64
        tasks: list[tuple[str, Callable[[str], None], int, int]] = [
            ("kafka-log-retention", self.cleanup_logs, delay, settings.retention_check_ms),
            ("kafka-log-flusher", self.flush_dirty_logs, delay, settings.flush_check_ms),
            ("kafka-recovery-point-checkpoint", self._advance_recovery_points, delay,
             settings.recovery_point_checkpoint_ms),
            ("kafka-log-start-offset-checkpoint", self.checkpoint_log_start_offsets, delay,
             settings.log_start_offset_checkpoint_ms),
            # `log.initial.task.delay.ms` does not apply to these.
            ("journal-emptying", self.empty_journal, emptying_ms, emptying_ms),
            ("producer-id-expiration", self.remove_expired_producers, expiration_ms, expiration_ms),
        ]  # fmt: skip
        for name, task, delay_ms, period_ms in tasks:
            for log_dir in self._live_dirs() if period_ms < MAX_INT64 else ():
                self._env.scheduler.schedule(name, partial(task, log_dir.path), delay_ms, period_ms)

    # ---- logs

    def _logs(self, path: str | None) -> list[PartitionLog]:
        return self._table.all() if path is None else self._table.in_dir(path)

    def cleanup_logs(self, path: str | None = None) -> None:
        """Apply retention to every log that the cleaner does not look after, of one directory or of all."""
        for log in self._logs(path):
            if not log.config.compact:
                self._clean_up(log)
            if log.notes.committed_aside:
                self._guarded(
                    log, "listing .salvaged files", partial(log.access.reading, partial(recount_set_aside, log))
                )

    def _clean_up(self, log: PartitionLog) -> None:
        tp, cleaner = log.topic_partition, None if log.is_future else self._cleaner
        # The policy may have been another a moment ago, and a cleaning still read the segments.
        if cleaner is not None and not cleaner.pause_if_idle(tp):
            return
        try:
            self._guarded(log, "retention", partial(delete_old_segments, log))
        finally:
            if cleaner is not None:
                cleaner.resume(tp)

    def flush_dirty_logs(self, path: str | None = None) -> None:
        """Flush every log that was last flushed longer than its `flush.ms` ago."""
        now = self._env.clock.wall_ms()
        for log in self._logs(path):
            if now - log.local.last_flushed_ms >= log.config.flush_ms:
                self._guarded(log, "flushing", log.flush)

    def _advance_recovery_points(self, path: str) -> None:
        """Flush the logs with `flush.messages` as far as they are synced, and checkpoint the recovery points.

        The syncs of `flush.messages` leave out the indexes, so the recovery point follows them only here.
        """
        for log in self._logs(path):
            if log.config.flush_messages < MAX_INT64:
                self._guarded(log, "flushing", partial(log.flush_up_to, log.local.synced.message_offset))
        self.checkpoint_recovery_points(path)

    def empty_journal(self, path: str) -> None:
        if (journal := self._env.journals.get(path)) is not None:
            journal.empty()

    def remove_expired_producers(self, path: str | None = None) -> None:
        for log in self._logs(path):
            self._guarded(log, "expiring producers", log.remove_expired_producers)

    def _guarded(self, log: PartitionLog, name: str, work: Callable[[], object]) -> None:
        """Do work on a log, and only report its `LogError`, so that the other logs get their turn."""
        try:
            work()
        except LogError as error:
            if self._failures.is_new((log.topic_partition, name), of_error(error)):
                logger.exception("%s: %s failed", log.topic_partition, name)

    # ---- checkpoints

    def checkpoint(self, path: str) -> None:
        """Write both offset checkpoints of one directory."""
        self.checkpoint_recovery_points(path)
        self.checkpoint_log_start_offsets(path)

    def checkpoint_recovery_points(self, path: str | None = None) -> None:
        """Write the recovery points of one directory, or of all."""
        for log_dir, logs in self._by_dir(path):
            with self._writing(log_dir.path, log_dir.recovery_points):
                log_dir.stored_recovery_points.replace(
                    (log.topic_partition, _lasting_point(log)) for log in logs if self._table.holds(log)
                )

    def checkpoint_log_start_offsets(self, path: str | None = None) -> None:
        """Write the log start offsets that the first segment's base does not tell, of one directory or of all."""
        for log_dir, logs in self._by_dir(path):
            offsets = {
                log: log.log_start_offset
                for log in logs
                if log.log_start_offset > (log.local.segments.first_base_offset or 0)
                or (log.config.remote_storage_enable and log.log_start_offset > 0)
            }
            with self._writing(log_dir.path, log_dir.log_start_offsets):
                for log in logs:
                    log.start_file.store()
                log_dir.stored_log_starts.replace(
                    (log.topic_partition, offset) for log, offset in offsets.items() if self._table.holds(log)
                )

    def store_recovery_points(self, limits: Mapping[PartitionLog, int]) -> None:
        """Checkpoint the recovery points of these logs, capped at these offsets, in at most one write a directory."""
        for log_dir in self._live_dirs():
            if logs := [log for log in limits if log.parent_dir == log_dir.path]:
                with self._writing(log_dir.path, log_dir.recovery_points):
                    log_dir.stored_recovery_points.update(
                        (log.topic_partition, min(_lasting_point(log), limits[log]))
                        for log in filter(self._table.holds, logs)
                    )

    def lower_recovery_points(self, limits: Mapping[PartitionLog, int]) -> None:
        """As `store_recovery_points`, but no line rises.

        This precedes a cut, or a start after a crash would take the log for shortened.
        """
        stored = {log: log.local.log_dir.stored_recovery_points.offsets.get(log.topic_partition, 0) for log in limits}
        self.store_recovery_points({log: limit for log, limit in limits.items() if limit < stored[log]})

    def forget_deleted(self, logs: Collection[PartitionLog]) -> None:
        """Remove the lines of deleted logs from the checkpoints. This must precede a new log of the same name."""
        for log_dir in self._live_dirs():
            self._forget(log_dir, {log.topic_partition for log in logs if log.parent_dir == log_dir.path})

    def forget_missing(self) -> None:
        """At the start: remove the lines that have no log, as after a crash during a deletion."""
        for log_dir, logs in self._by_dir(None):
            listed = {*log_dir.stored_recovery_points.offsets, *log_dir.stored_log_starts.offsets}
            listed.update(() if self._cleaner is None else self._cleaner.positions(log_dir.path))
            self._forget(log_dir, listed.difference((log.topic_partition for log in logs), log_dir.waiting))

    def _forget(self, log_dir: LogDir, gone: set[TopicPartition]) -> None:
        if not gone:
            return
        for stored in (log_dir.stored_recovery_points, log_dir.stored_log_starts):
            with self._writing(log_dir.path, stored.file):
                stored.drop(gone)
        if self._cleaner is not None and not gone.isdisjoint(self._cleaner.positions(log_dir.path)):
            self._cleaner.update_position(log_dir.path, min(gone), None)  # it drops the others too

    @contextmanager
    def _writing(self, path: str, checkpoint: OffsetCheckpoint) -> Iterator[None]:
        try:
            yield
        except (OSError, StorageError) as error:
            self._report_failure(path, f"writing {checkpoint.path}: {error}")

    def _by_dir(self, path: str | None) -> Iterable[tuple[LogDir, list[PartitionLog]]]:
        for log_dir in self._live_dirs():
            if path is None or log_dir.path == path:
                yield log_dir, self._table.in_dir(log_dir.path)


def _lasting_point(log: PartitionLog) -> int:
    """The recovery point for a checkpoint. One that has only followed the log start offset waits until that is stored.

    The records below it may never have been synced, and a start after a loss of power would miss them.
    """
    point = log.recovery_point
    return point if point > log.log_start_offset else min(point, log.start_file.stored_start)
