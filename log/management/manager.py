"""All logs of a broker, in several log directories.

A directory whose disk fails goes offline with its logs and the broker goes on with the others. A log reports I/O
errors under its own lock, so the report takes no lock of the manager (see `broker/server/lock_order.py`).
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from odradek.log.cleaner.threads import CleanerConfig, LogCleaner
from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import cut_tail, start_over
from odradek.log.deletion.directories import DeletionQueue
from odradek.log.directory.admission import GO, Use
from odradek.log.directory.identity import check_distinct
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import InconsistentTopicIdError, StorageError
from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.log.files.handles import raise_descriptor_limit
from odradek.log.files.names import DirectoryKind, current_dir_name, renamed_dir_name
from odradek.log.files.open_file_bound import OpenFileBound, open_files_for
from odradek.log.management.incomplete_logs import IncompleteLogs
from odradek.log.management.loading import LogLoading
from odradek.log.management.log_table import Creations, LogTable
from odradek.log.management.maintenance import LogMaintenance
from odradek.log.management.metrics import LogMetrics
from odradek.log.management.moves import LogMoves
from odradek.log.management.preparation import absolute, claim, lock_all, review_strays
from odradek.log.management.scrubber import Scrubber
from odradek.log.management.settings import DEFAULT_SETTINGS, LogManagerSettings
from odradek.log.management.sync_rounds import SyncRounds
from odradek.log.management.topic_configs import TopicConfigs
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.state import ProducerStateConfig
from odradek.log.recovery.last_run import note_loaded
from odradek.log.recovery.loader import open_log
from odradek.log.recovery.log_dir_loading import close_logs, closing_threads
from odradek.log.recovery.strays import FindAssignment, StrayReview
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance
from odradek.platform.disk import watched
from odradek.platform.files import long_path
from odradek.reporting.metrics import NULL_METRICS, Metrics

if TYPE_CHECKING:
    from odradek.timer.clock import Clock
    from odradek.timer.scheduler import Scheduler
from odradek.timer.worker import Workers

logger = logging.getLogger("log.management.manager")


class LogManager:
    """Creates, finds, cuts and deletes logs.

    `loading` opens those that exist, `maintenance` does the background work, and `moves` changes their directories.
    """

    on_clean_stop: Callable[[str, list[PartitionLog]], None] | None = None
    """Gets the closed logs of a directory before its clean-shutdown marker is written. May raise `OSError`."""

    def __init__(
        self,
        log_dirs: Sequence[str],
        *,
        default_config: LogConfig,
        topic_configs: Callable[[str], Mapping[str, str]],
        broker_id: int,
        cluster_id: str | None,
        clock: Clock,
        scheduler: Scheduler,
        chance: Chance,
        metrics: Metrics = NULL_METRICS,
        settings: LogManagerSettings = DEFAULT_SETTINGS,
        producer_config: ProducerStateConfig | None = None,
        cleaner_config: CleanerConfig | None = None,
        on_dir_failure: Callable[[str], None] | None = None,
        workers: Workers | None = None,
    ) -> None:
        self.settings, self.broker_id, self.cluster_id = settings, broker_id, cluster_id
        self.env = LogEnvironment(
            clock,
            scheduler,
            chance=chance,
            bound=OpenFileBound(open_files_for(raise_descriptor_limit())),
            on_io_error=lambda directory, message, error: self.report_failure(directory, f"{message}: {error}"),
            metrics=metrics,
        )
        self.env.records_starts = self.env.seals_segments = True
        self._configs = TopicConfigs(topic_configs, default_config)
        self._producer_config = producer_config if producer_config is not None else ProducerStateConfig()
        self._metrics = LogMetrics(metrics)
        self._on_dir_failure = on_dir_failure
        self._table, self._creations = LogTable(), Creations()
        self.incomplete = IncompleteLogs(self._online, self._configs, chance, self.report_failure)
        self.cleaner: LogCleaner | None = None
        if settings.cleaner_enabled:
            # The cleaner asks for the logs under its own lock, so nothing here calls it under the table's lock.
            self.cleaner = LogCleaner(
                lambda: list(self._table.current.values()),
                lambda: self.live_log_dirs,
                clock,
                cleaner_config or CleanerConfig(),
                metrics,
                self.report_failure,
                workers=workers,
                checkpoint_recovery_points=lambda path: self.maintenance.checkpoint_recovery_points(path),
            )
        self._dirs = {path: self.env.disks[path] for path in absolute(log_dirs)}
        self.sync_rounds = {each: SyncRounds(each, self.env) for each in self._dirs.values()}
        self._deletions = DeletionQueue(self.env, settings.file_delete_delay_ms)
        self.maintenance = LogMaintenance(
            self._table,
            self._online,
            self.env,
            settings,
            self.report_failure,
            None if self.cleaner is None else self.cleaner.manager,
        )
        self.moves = LogMoves(
            self._table,
            lambda: self.live_log_dirs,
            self.maintenance,
            self._deletions,
            self._metrics,
            None if self.cleaner is None else self.cleaner.manager,
            chance,
        )
        self.loading = self._make_loading()
        self.scrubber = Scrubber(self._table, lambda: self.live_log_dirs, self.env, self._clean_again, metrics, workers)
        self._started = False

    def _make_loading(self) -> LogLoading:
        return LogLoading(
            self._dirs,
            self.env,
            lambda: self.settings,
            self._configs,
            self._producer_config,
            self._table,
            self.maintenance,
            self.incomplete,
            self._metrics,
            add=self._add_loaded,
            refresh_config=self._refresh_config,
            report_failure=self.report_failure,
            take_offline=self._take_offline,
        )

    def _clean_again(self, tp: TopicPartition) -> None:
        """Let the cleaner try an uncleanable log again, since the cause may have been repaired."""
        if self.cleaner is not None and (log := self.get_log(tp)) is not None:
            self.cleaner.manager.forget(log)

    # ---- start

    def startup(self, find_assignment: FindAssignment = lambda tp, topic_id: None) -> None:
        """Lock the directories, load all logs and start the background tasks.

        A directory that cannot be read or written goes offline. Raises `LogDirLockedError` if another broker has one,
        `LogError` for a foreign sub-directory or two different logs of a partition, `InconsistentMetadataError` if a
        `meta.properties` belongs to another broker, `LogDirLayoutError` for directories that overlap or a stray that
        hides records, and `StorageError` if no directory is left.
        """
        check_distinct(self.log_dirs)
        directories = list(self._dirs.values())
        lock_all(directories, self.report_failure)
        claim(self.live_log_dirs, self.cluster_id, self.broker_id, self.env.clock, self.report_failure)
        self.incomplete.begin(find_assignment)
        for log_dir in self._online():
            self.loading.open_journal(log_dir)
        review_strays(directories, StrayReview(find_assignment, self.env.chance), self.report_failure)
        self._require_live_dir()
        self.loading.load()
        self.maintenance.forget_missing()
        self._require_live_dir()
        for log in self.all_logs():
            note_loaded(log)
        self.maintenance.schedule()
        self.env.scheduler.schedule_once("kafka-delete-logs", self._deletions.run, self.settings.initial_task_delay_ms)
        self._metrics.add_manager(self._dirs, lambda: self.offline_log_dirs)
        self._metrics.add_set_aside(lambda: list(self._table.current.values()))
        self._started = True
        for tp in self._table.future:
            self.moves.pause_cleaning(tp)
        if self.cleaner is not None:
            self.cleaner.startup()
        if self.settings.scrub_bytes_per_second is not None:
            self.scrubber.startup(self.settings.scrub_bytes_per_second, self.settings.initial_task_delay_ms)

    def _require_live_dir(self) -> None:
        if not self.live_log_dirs:
            raise StorageError("none of the log directories is usable: " + ", ".join(self._dirs))

    def _add_loaded(self, log: PartitionLog) -> None:
        if log.is_deleting:
            self._configs.forget(log.topic_partition.topic)  # the name may come to mean another topic
            self._deletions.add(log)
        else:
            self.moves.add_found(log)

    # ---- stop

    def shutdown(self, *, adds_threads: bool = False) -> None:
        """Clean stop: every log is flushed and closed, checkpoints are written, and last the clean-shutdown markers.

        High watermark checkpoints are written by the replica manager before this. With `adds_threads`, many unflushed
        logs are closed on more threads than the settings name.
        """
        self.scrubber.shutdown()
        if self.cleaner is not None:
            self.cleaner.shutdown()
        self._deletions.stop()
        online = [each for each in self._locked() if each.is_online]  # a failed one must be recovered, and may hang
        for log_dir in (each for each in online if each.is_online):  # one can fail while another closes
            path = log_dir.path
            try:
                is_whole = not log_dir.waiting
                clean = self._close_logs(path, adds_threads) and is_whole
                if (journal := self.env.journals.get(path)) is not None:
                    journal.close()
                self.maintenance.checkpoint(path)
                if clean and log_dir.is_online and (log_dir.had_clean_shutdown or log_dir.loading_finished):
                    if self.on_clean_stop is not None:
                        self.on_clean_stop(path, self._table.in_dir(path))
                    log_dir.write_clean_shutdown_marker()
            except (OSError, StorageError):
                logger.exception("%s: could not be shut down cleanly; it will be recovered", path)
        for log_dir in online:
            try:
                log_dir.unlock()
            except OSError:
                logger.exception("%s: could not release the lock", log_dir.path)
        self.env.disks.shutdown()

    def _close_logs(self, log_dir: str, adds_threads: bool) -> bool:
        """Flush and close all logs of a directory; False if one failed."""
        logs, threads = self._table.in_dir(log_dir), self.settings.recovery_threads_per_dir
        clean = close_logs(logs, closing_threads(logs, threads) if adds_threads else threads)
        for log in [*self._deletions.logs(), *self._table.strays.values()]:
            if log.parent_dir == log_dir:
                log.close_handles()
        return clean

    # ---- directories

    @property
    def log_dirs(self) -> list[str]:
        """All configured directories, as absolute paths."""
        return list(self._dirs)

    @property
    def live_log_dirs(self) -> list[str]:
        return [each.path for each in self._online()]

    def _online(self) -> list[LogDir]:
        return [each for each in self._dirs.values() if each.is_online]

    def _locked(self) -> list[LogDir]:
        """The directories whose lock this broker holds.

        A directory that has failed stays locked until its logs have been taken offline.
        """
        return [each for each in self._dirs.values() if each.is_locked]

    @property
    def offline_log_dirs(self) -> list[str]:
        live = set(self.live_log_dirs)
        return [path for path in self._dirs if path not in live]

    @property
    def high_watermark_checkpoints(self) -> dict[str, OffsetCheckpoint]:
        """The high watermark checkpoint of each live directory."""
        return {each.path: each.high_watermarks for each in self._online()}

    def report_failure(self, directory: str, message: str) -> None:
        """Mark a log directory as failed, and have it taken offline.

        Further reports are ignored. It is called under any lock, so the work is done elsewhere.
        """
        if directory not in self._dirs or not self._dirs[directory].fail():
            return
        logger.error("taking log directory %s offline: %s", directory, message)
        if self._on_dir_failure is not None:
            self._on_dir_failure(directory)
        elif self._started:
            self.env.scheduler.schedule_once("handle-log-dir-failure", partial(self._handle_failure, directory))

    def _handle_failure(self, directory: str) -> None:
        self.handle_log_dir_failure(directory)

    def handle_log_dir_failure(self, directory: str) -> list[TopicPartition]:
        """Take a directory offline: its logs are closed and forgotten. Returns the partitions that went with it."""
        path = long_path(directory)
        self.env.disks[path].fail()
        gone = self._take_offline(path)
        for log in gone:
            if log.is_future:
                self.moves.resume_cleaning(log.topic_partition)
        if self.cleaner is not None:
            self.cleaner.manager.forget_directory(path)
        logger.warning("log directory %s is offline with %d logs", path, len(gone))
        return [log.topic_partition for log in gone]

    def _take_offline(self, path: str) -> list[PartitionLog]:
        gone = self._table.take_dir(path)
        for tp in list(self._dirs[path].waiting):
            self.incomplete.held.pop(tp, None)
        for log in gone:
            self._metrics.remove_log(log)
        for log in [*gone, *self._deletions.remove_dir(path)]:
            log.close_handles()
        if (journal := self.env.journals.get(path)) is not None:
            journal.close_handle()
        try:
            self.env.disks[path].unlock(remove=False)
        except OSError:
            logger.exception("%s: could not release the lock", path)
        return gone

    # ---- logs

    def get_log(self, tp: TopicPartition, is_future: bool = False) -> PartitionLog | None:
        return self._table.get(tp, is_future)

    def all_logs(self) -> list[PartitionLog]:
        """Current and future logs."""
        return self._table.all()

    def deleting_bytes(self, log_dir: str) -> int:
        """The space that deleted logs still take in a log directory."""
        return self._deletions.bytes_in(log_dir)

    def logs_by_topic(self, topic: str) -> list[PartitionLog]:
        return self._table.of_topic(topic)

    def get_or_create_log(
        self, tp: TopicPartition, *, is_new: bool = False, is_future: bool = False, topic_id: bytes | None = None
    ) -> PartitionLog:
        """The log of `tp`, created if need be in the preferred directory or the one with the fewest logs.

        With a directory offline a log is only created if it `is_new`: it may exist there. Raises `StorageError`,
        `InconsistentTopicIdError` if the log belongs to another topic of that name, and `LogDirNotFoundError` for a
        future log without a preferred directory, or if that is where the current log is.
        """
        if not is_future or self.get_log(tp, is_future=True) is not None:
            return self._get_or_create(tp, is_new, is_future, topic_id)
        self.moves.pause_cleaning(tp)
        try:
            return self._get_or_create(tp, is_new, is_future, topic_id)
        except BaseException:
            self.moves.resume_cleaning(tp)
            raise

    def _get_or_create(self, tp: TopicPartition, is_new: bool, is_future: bool, topic_id: bytes | None) -> PartitionLog:
        with self._creations.of(tp):
            log = self.get_log(tp, is_future)
            if log is None:
                log = self._create_log(tp, is_new=is_new, is_future=is_future, topic_id=topic_id)
        if topic_id is not None and log.topic_id is not None and log.topic_id != topic_id:
            raise InconsistentTopicIdError(f"{tp}: the log has topic id {log.topic_id.hex()}, not {topic_id.hex()}")
        return log

    def _create_log(self, tp: TopicPartition, *, is_new: bool, is_future: bool, topic_id: bytes | None) -> PartitionLog:
        if any(tp in each.waiting for each in self._dirs.values()):
            raise StorageError(f"cannot create a log for {tp}: it has one that waits for room or for its files")
        if not is_new and self.offline_log_dirs:
            raise StorageError(f"cannot create a log for {tp}: log directories {self.offline_log_dirs} are offline")
        preferred, place = self.moves.preferred_dir(tp), self._creations.places.pop(tp, None)
        if is_future:
            self.moves.check_future(tp)
        candidates = [preferred] if preferred in self.live_log_dirs else self._dirs_by_load(place)
        name = renamed_dir_name(tp, DirectoryKind.FUTURE, self.env.chance) if is_future else current_dir_name(tp)
        self._deletions.free_name(name)
        failure: Exception | None = None
        for parent in candidates:
            if watched(os.path.lexists, os.path.join(parent, name)) and name not in watched(os.listdir, parent):
                raise StorageError(f"cannot create a log for {tp}: {parent} has its directory in another letter case")
            try:
                log = open_log(
                    os.path.join(parent, name),
                    self._configs.get(tp.topic),
                    self.env,
                    topic_partition=tp,
                    topic_id=topic_id,
                    producer_config=self._producer_config,
                )
            except (OSError, StorageError) as error:
                failure = error
                self.report_failure(parent, f"creating a log for {tp}: {error}")
                continue
            with self._table.lock:
                self._table.add(log)
                if (config := self._configs.get(tp.topic)) is not log.config:  # it has changed meanwhile
                    log.update_config(config)
            self.moves.satisfied(tp)
            self._metrics.add_log(log)
            logger.info("%s: created the log in %s", tp, log.directory)
            return log
        raise StorageError(f"no log directory can hold {tp}: {failure or 'all are offline'}")

    def _dirs_by_load(self, first: str | None) -> list[str]:
        """Live directories: after `first`, the one with the fewest logs."""
        return sorted(self.live_log_dirs, key=lambda path: (path != first, self._table.count_in(path)))

    def directory_of(self, tp: TopicPartition) -> str | None:
        """The log directory that has the partition, or has yet to do something about it."""
        if (late := self.env.disks.late_in(tp)) is not None:
            return late.path
        if (held := self.incomplete.held.get(tp)) is not None:
            return os.path.dirname(held.directory)
        log = self.get_log(tp) or self.get_log(tp, is_future=True)
        return None if log is None else log.parent_dir

    def place(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, str]:
        """Choose where those without a log get theirs, without touching a disk. Slow and full ones come last."""
        counts = {path: self._table.count_in(path) for path in self.live_log_dirs}
        usable = [path for path in counts if self._dirs[path].admit(Use.CHANGE) is GO] or list(counts)
        usable = [path for path in usable if self._dirs[path].admit(Use.GROW) is GO] or usable
        places = {}
        for tp in partitions if counts else ():
            if self.directory_of(tp) is None:
                preferred = self.moves.preferred_dir(tp)
                path = places[tp] = preferred if preferred in counts else min(usable, key=counts.__getitem__)
                counts[path] += 1
        self._creations.places.update(places)
        return places

    def first_dirty_offset(self, log: PartitionLog) -> int:
        """The cleaner's position in the log, or 0. Below it, compaction may have left gaps."""
        return 0 if self.cleaner is None else self.cleaner.manager.position_of(log) or 0

    def truncate_to(
        self,
        offsets: Mapping[TopicPartition, int],
        *,
        is_future: bool = False,
        salvages: bool = False,
        is_committed: bool = False,
    ) -> None:
        """Cut logs back, and checkpoint their recovery points. Unknown partitions are skipped.

        With `salvages`, what is cut is kept in `.salvaged` files. See `cut_tail` for `is_committed`.
        """
        cut: list[PartitionLog] = []
        limits = {log: offset for tp, offset in offsets.items() if (log := self.get_log(tp, is_future)) is not None}
        self.maintenance.lower_recovery_points(limits)
        for log, offset in limits.items():
            with self._cleaning_stopped(log, offset):
                if cut_tail(log, offset, salvages=salvages, is_committed=is_committed):
                    cut.append(log)
                    self._checkpoint_start(log)
        self.maintenance.store_recovery_points({log: log.recovery_point for log in cut})

    def truncate_fully_and_start_at(
        self,
        tp: TopicPartition,
        offset: int,
        *,
        is_future: bool = False,
        log_start_offset: int | None = None,
        salvages: bool = False,
    ) -> None:
        """Empty a log and let it go on at `offset`."""
        log = self.get_log(tp, is_future)
        if log is not None:
            stored = self._dirs[log.parent_dir].stored_recovery_points.offsets.get(tp, 0)
            self.maintenance.lower_recovery_points({log: 0})
            with self._cleaning_stopped(log, -1):
                start_over(log, offset, log_start_offset, salvages=salvages)
            # An empty log has nothing to recover, so many new replicas need not each raise their line.
            self.maintenance.store_recovery_points({log: stored})
            self._checkpoint_start(log)

    def _checkpoint_start(self, log: PartitionLog) -> None:
        """Checkpoint the log start offsets if a tiered log is empty.

        A truncation may have lowered the start of a tiered log, and a restart must not raise it again.
        """
        if log.config.remote_storage_enable and log.log_start_offset == log.log_end_offset:
            self.maintenance.checkpoint_log_start_offsets(log.parent_dir)

    def _cleaning_stopped(self, log: PartitionLog, offset: int) -> AbstractContextManager[None]:
        """Keeps the cleaner off a log that is cut to `offset`."""
        if self.cleaner is None or log.is_future:
            return nullcontext()
        return self.cleaner.manager.stopped_for_truncation(log, offset)

    def async_delete(
        self, tp: TopicPartition, *, is_future: bool = False, checkpoint: bool = True, is_stray: bool = False
    ) -> PartitionLog | None:
        """Take the log of `tp` away: its directory is renamed, and removed after `file.delete.delay.ms`.

        A stray's directory is kept. Returns the log, None if there is none. Raises `StorageError`. Without
        `checkpoint`, the caller passes the log to `maintenance.forget_deleted`.
        """
        self._creations.places.pop(tp, None)
        self.loading.open_held(tp)
        log = self._table.pop(tp, is_future)
        if log is None:
            return None
        self._configs.forget(tp.topic, is_last=not self._table.has_topic(tp.topic))
        if is_future:
            # The copy for a move is given up, so the log itself may be cleaned again.
            self.moves.resume_cleaning(tp)
        elif self.cleaner is not None:
            self.cleaner.manager.abort(tp)
            self.cleaner.manager.forget(log)
        self._metrics.remove_log(log)
        if is_stray:
            log.rename_dir(renamed_dir_name(tp, DirectoryKind.STRAY, self.env.chance))
            log.close()
            self._table.strays[tp] = log
        else:
            self._deletions.retire(log, renamed_dir_name(tp, DirectoryKind.DELETE, self.env.chance))
        if checkpoint:
            self.maintenance.forget_deleted([log])
        return log

    # ---- configuration

    @property
    def default_config(self) -> LogConfig:
        """The broker's defaults, for topics without overrides."""
        return self._configs.defaults

    def topic_overrides(self, topic: str) -> Mapping[str, str]:
        """The configs that are set for a topic with a log here."""
        return self._configs.overrides(topic)

    @property
    def topic_configs(self) -> TopicConfigs:
        return self._configs

    def update_topic_config(self, topic: str, overrides: Mapping[str, str]) -> None:
        """Use new overrides for all logs of `topic`."""
        # Under the lock, so that no log is added with the overrides from before.
        with self._table.lock:
            config = self._configs.update(topic, overrides)
            logs = self.logs_by_topic(topic)
        for log in logs:
            self._update_config(log, config)

    def update_default_config(self, config: LogConfig) -> None:
        """Use new broker defaults, under the overrides of each topic."""
        self._deletions.delay_ms = config.file_delete_delay_ms
        with self._table.lock:
            self._configs.set_defaults(config)
            logs = self.all_logs()
        for log in logs:
            self._update_config(log, self._configs.get(log.topic_partition.topic))

    def _update_config(self, log: PartitionLog, config: LogConfig) -> None:
        if not self.env.disks.is_free(log.lock):
            self.env.disks.when_free(log.parent_dir, partial(self._refresh_config, log), log.lock)
            return
        ends_compaction = log.config.compact and not config.compact
        log.update_config(config)
        if ends_compaction and self.cleaner is not None and not log.is_future:
            self.cleaner.manager.abort(log.topic_partition)

    def _refresh_config(self, log: PartitionLog) -> None:
        if self.get_log(log.topic_partition, log.is_future) is log:
            self._update_config(log, self._configs.get(log.topic_partition.topic))

    def update_producer_config(self, *, expiration_ms: int, verification: bool) -> None:
        """Set `producer.id.expiration.ms` and `transaction.partition.verification.enable` for all logs at once."""
        self._producer_config.producer_id_expiration_ms = expiration_ms
        self._producer_config.transaction_verification_enable = verification

    def set_recovery_threads(self, count: int) -> None:
        """Set `num.recovery.threads.per.data.dir`, for the next time that logs are loaded or closed."""
        self.settings = replace(self.settings, recovery_threads_per_dir=count)
