"""Opens the logs that a start finds: at once, or later if they lack room or records.

`waiting_logs.py` keeps those without room, and `incomplete_logs.py` decides which lack records.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import LogError, StorageError
from odradek.log.files.handles import file_names
from odradek.log.files.names import DirectoryKind, parse_dir_name
from odradek.log.journal.layout import Head
from odradek.log.journal.opening import open_journal, remove_journal, warn_of_no_journal
from odradek.log.journal.writer import ReportFailure
from odradek.log.management.incomplete_logs import IncompleteLogs
from odradek.log.management.log_table import LogTable
from odradek.log.management.lost_markers import skip_lost_end
from odradek.log.management.maintenance import LogMaintenance
from odradek.log.management.metrics import LogMetrics
from odradek.log.management.settings import LogManagerSettings
from odradek.log.management.topic_configs import TopicConfigs
from odradek.log.management.waiting_logs import WaitingLogs
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.state import ProducerStateConfig
from odradek.log.recovery.journal_replay import Replay
from odradek.log.recovery.loader import LoadOptions, open_log
from odradek.log.recovery.log_dir_loading import LoadProgress, load_log_dir, replay_journal
from odradek.log.topic_partition import TopicPartition


class LogLoading:
    """Replays the journals of a `LogManager`'s directories, opens their logs, and hands each to `add`."""

    def __init__(
        self,
        dirs: Mapping[str, LogDir],
        env: LogEnvironment,
        settings: Callable[[], LogManagerSettings],
        configs: TopicConfigs,
        producer_config: ProducerStateConfig,
        table: LogTable,
        maintenance: LogMaintenance,
        incomplete: IncompleteLogs,
        metrics: LogMetrics,
        *,
        add: Callable[[PartitionLog], None],
        refresh_config: Callable[[PartitionLog], None],
        report_failure: ReportFailure,
        take_offline: Callable[[str], object],
    ) -> None:
        self._dirs, self._env, self._settings = dirs, env, settings
        self._configs, self._producer_config = configs, producer_config
        self._table, self._maintenance, self._incomplete, self._metrics = table, maintenance, incomplete, metrics
        self._add, self._refresh_config = add, refresh_config
        self._report_failure, self._take_offline = report_failure, take_offline
        self._openers: dict[str, WaitingLogs] = {}

    def load(self) -> None:
        """Open the logs of the directories whose journals have been replayed, and store what is missing."""
        for log_dir in [each for each in self._dirs.values() if each.is_locked and each.path in self._openers]:
            self._load(log_dir)
        self._store_lost_ends()

    def open_journal(self, log_dir: LogDir) -> None:
        """Replay the journal, whatever the settings are, before anything else reads a segment."""
        path, settings = log_dir.path, self._settings()
        try:
            replay = replay_journal(log_dir, settings.recovery_threads_per_dir)
            self._openers[path] = WaitingLogs(log_dir, replay, partial(self._open_found, replay))
            if not settings.has_journals:
                if replay.head is not None and not (log_dir.keeps_journal or replay.is_needed):
                    replay.sync_links()
                    remove_journal(path)
            elif replay.is_short:
                warn_of_no_journal(path, "use", "the disk is full")
            elif replay.head is not None or not self._incomplete.await_journal(replay):
                self._use_journal(log_dir, replay.head)
        except OSError as error:
            self._report_failure(path, f"opening the journal: {error}")
            self._take_offline(path)

    def _use_journal(self, log_dir: LogDir, head: Head | None) -> None:
        reserve_bytes = self._settings().reserve_bytes
        if journal := open_journal(log_dir, head, reserve_bytes, self._env.chance, self._report_failure):
            self._env.journals[log_dir.path] = journal

    def _load(self, log_dir: LogDir) -> None:
        progress = LoadProgress(log_dir.path, self._env.clock)
        self._metrics.add_progress(progress, self._settings().recovery_threads_per_dir)
        opener = self._openers[log_dir.path]
        try:
            logs = load_log_dir(log_dir, self._settings().recovery_threads_per_dir, opener.open, progress)
        except (OSError, StorageError) as error:
            self._report_failure(log_dir.path, f"loading logs: {error}")
            self._take_offline(log_dir.path)
            return
        for log in logs:
            self._add(log)
        opener.announce()

    def waiting(self, path: str | None = None) -> set[TopicPartition]:
        """The partitions whose logs are not open because they wait for room, in one directory or in any."""
        closed = set().union(*(each.waiting for each in self._dirs.values() if path in (None, each.path)))
        return closed.difference(self._incomplete.held)

    def load_waiting(self, path: str) -> list[PartitionLog]:
        """Open those waiting logs of a directory that have room now. Any other error fails the directory."""
        loaded: list[TopicPartition] = []

        def take(log: PartitionLog) -> None:
            self._add(log)
            self._refresh_config(log)
            loaded.append(log.topic_partition)

        try:
            if self._dirs[path].is_online:
                self._openers[path].retry(take)
        except (OSError, LogError) as error:
            self._report_failure(path, f"loading logs: {error}")
        return [log for log in map(self._table.current.get, loaded) if log is not None]

    def _open_found(self, replay: Replay, directory: str, options: LoadOptions) -> PartitionLog | None:
        """Open a log, unless it is incomplete. That is judged first, since it needs no room."""
        (tp, kind), names = parse_dir_name(os.path.basename(directory)), file_names(directory)
        if kind is DirectoryKind.CURRENT and not self._incomplete.admits(replay, directory, names, options):
            return None
        if tp in self._incomplete.ends:  # it has been put back, so the last stop says nothing about it
            options = replace(options, clean=False)
        if kind is DirectoryKind.CURRENT and not options.clean:
            replay.room.require()
        return self._open(directory, options, names)

    def _open(self, directory: str, options: LoadOptions, names: list[str] | None = None) -> PartitionLog:
        config = self._configs.get(parse_dir_name(os.path.basename(directory))[0].topic)
        return open_log(directory, config, self._env, options, producer_config=self._producer_config, names=names)

    # ---- only replicas that lack records: see `incomplete_logs.py`

    def _store_lost_ends(self) -> None:
        """Store what the start has found, before the checkpoints forget the missing logs."""
        loaded = set(self._table.current)
        for tp in loaded.intersection(self._incomplete.held):  # of two copies, the longer one is used
            with suppress(StorageError):  # reported: its directory goes offline
                self.open_held(tp)
        for log_dir in [each for each in self._dirs.values() if each.is_online]:
            self._incomplete.note_missing(self._openers[log_dir.path].replay, loaded | self.waiting() | log_dir.waiting)
        self.forget_lost_ends(loaded)

    def open_held(self, tp: TopicPartition) -> None:
        """Open a partition's log with the records that it has, if it is held. Raises `StorageError`."""
        if (held := self._incomplete.held.get(tp)) is None:
            return
        log_dir = self._dirs[os.path.dirname(held.directory)]
        try:
            self._add(log := self._open(held.directory, held.options))
        except (OSError, StorageError) as error:
            self._report_failure(log_dir.path, f"loading {tp}: {error}")
            raise StorageError(f"cannot load {tp}: {error}", log_dir.path) from error
        self._refresh_config(log)
        log_dir.waiting.discard(tp)
        del self._incomplete.held[tp]

    def skip_lost_end(self, log: PartitionLog) -> None:
        """Have a log that is given up continue after the offsets that it has lost. Raises `StorageError`.

        A tiered one continues after its store, which may have some of those records.
        """
        if not log.config.remote_storage_enable:
            tp = log.topic_partition
            self._incomplete.undecided[tp] = skip_lost_end(log, self._incomplete.ends[tp].known)

    def forget_lost_ends(self, partitions: Collection[TopicPartition]) -> None:
        """Expect no more of these logs than they have, since they are whole, given up or deleted."""
        ended = [tp for tp in partitions if self._incomplete.ends.pop(tp, None) is not None]
        logs = filter(None, map(self._table.current.get, ended))
        self._maintenance.store_recovery_points({log: log.recovery_point for log in logs})
        self._incomplete.store()
        for log_dir in self._incomplete.end_waits_for_journals():
            try:
                self._use_journal(log_dir, None)
            except OSError as error:
                self._report_failure(log_dir.path, f"opening the journal: {error}")
