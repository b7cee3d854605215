"""Loading and closing all partitions of a log directory, several at a time; progress is told when recovery is long."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from threading import Lock
from typing import TYPE_CHECKING, TypeVar

from odradek.log.config import MAX_INT64
from odradek.log.directory.log_dir import LogDir
from odradek.log.errors import LogError
from odradek.log.files.checkpoint import CLEANER_CHECKPOINT, OffsetCheckpoint
from odradek.log.files.names import LOG_SUFFIX, DirectoryKind, parse_dir_name
from odradek.log.partition.local.sealing import seal_segment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.stopping import flush_for_stop
from odradek.log.recovery.journal_replay import Replay
from odradek.log.recovery.last_run import read_losses
from odradek.log.recovery.loader import LoadOptions
from odradek.log.topic_partition import TopicPartition

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("log.recovery.log_dir_loading")

T = TypeVar("T")
R = TypeVar("R")

PROGRESS_INTERVAL_MS = 5_000
_LOGS_PER_THREAD, _SYNCING_THREADS = 64, 8


@dataclass
class LoadProgress:
    """How far the loading of one log directory is. Counts are of this run; bytes are those to be recovered."""

    directory: str
    clock: Clock
    logs_total: int = 0
    logs_done: int = 0
    bytes_total: int = 0
    bytes_done: int = 0
    segments_left: dict[int, int] = field(default_factory=dict)
    _lock: Lock = field(default_factory=Lock)
    _last_line_ms: int = 0

    def start(self) -> None:
        self._last_line_ms = self.clock.monotonic_ms()

    @property
    def logs_left(self) -> int:
        return self.logs_total - self.logs_done

    def recovering(self, thread: int, segments_left: int, new_bytes: int) -> None:
        with self._lock:
            self.segments_left[thread] = segments_left
            self.bytes_done += new_bytes
        self._maybe_tell()

    def log_done(self) -> None:
        with self._lock:
            self.logs_done += 1
        self._maybe_tell()

    def _maybe_tell(self) -> None:
        now = self.clock.monotonic_ms()
        with self._lock:
            if now - self._last_line_ms < PROGRESS_INTERVAL_MS:
                return
            self._last_line_ms = now
        logger.info("loading %s: %s", self.directory, self.describe())

    def describe(self) -> str:
        logs = f"{self.logs_done} of {self.logs_total} logs"
        if not self.bytes_total:
            return logs
        percent = 100 * min(self.bytes_done, self.bytes_total) // self.bytes_total
        return f"{logs}; recovered {percent}% of {self.bytes_total} bytes"


Open = Callable[[str, LoadOptions], PartitionLog | None]
"""Returns None for a log that is left for later."""


def load_log_dir(log_dir: LogDir, threads: int, open_one: Open, progress: LoadProgress) -> list[PartitionLog]:
    """Open every partition directory of `log_dir` except strays. The marker of a clean stop is taken away first.

    Raises `OSError` and `StorageError` if the disk fails, `LogError` for a directory that is no partition.
    """
    clean = log_dir.take_clean_shutdown_marker()
    recovery_points = log_dir.stored_recovery_points.load()
    log_starts = log_dir.stored_log_starts.load()
    explained = {} if clean else _explained_gaps(log_dir.path)
    directories = []
    for directory in log_dir.partition_directories():
        tp, kind = parse_dir_name(os.path.basename(directory))
        if kind is DirectoryKind.STRAY:
            logger.warning("%s: ignoring the stray replica in %s; its files are kept", tp, directory)
        else:
            directories.append(directory)
    progress.logs_total = len(directories)
    progress.start()
    if not clean and directories:
        logger.info("%s was not shut down cleanly: recovering its logs", log_dir.path)
        progress.bytes_total = sum(_log_bytes(directory) for directory in directories)

    def load(item: tuple[int, str]) -> PartitionLog | None:
        number, directory = item
        tp = parse_dir_name(os.path.basename(directory))[0]
        done = 0

        def on_progress(segments_left: int, bytes_done: int) -> None:
            nonlocal done
            progress.recovering(number % threads, segments_left, bytes_done - done)
            done = bytes_done

        options = LoadOptions(
            log_start_offset=log_starts.get(tp, 0),
            recovery_point=recovery_points.get(tp, 0),
            clean=clean,
            on_progress=on_progress,
            explained_below=explained.get(tp, 0),
        )
        log = open_one(directory, options)
        progress.log_done()
        return log

    logs = [log for log in _map(load, list(enumerate(directories)), threads, "log-recovery") if log is not None]
    log_dir.loading_finished = True
    logger.info("loaded %d logs from %s", len(logs), log_dir.path)
    return logs


def _explained_gaps(path: str) -> dict[TopicPartition, int]:
    """For each log, the offset below which compaction or a known loss may have left gaps."""
    cleaned = OffsetCheckpoint(os.path.join(path, CLEANER_CHECKPOINT), path).read_intact()
    return cleaned | dict.fromkeys(read_losses(path), MAX_INT64)


def _map(work: Callable[[T], R], items: Sequence[T], threads: int, name: str) -> list[R]:
    if threads == 1 or len(items) < 2:
        return [work(item) for item in items]
    with ThreadPoolExecutor(threads, thread_name_prefix=name) as pool:
        return list(pool.map(work, items))


def _syncing_threads(logs: int, at_least: int) -> int:
    return max(at_least, min(_SYNCING_THREADS, logs // _LOGS_PER_THREAD))


def replay_journal(log_dir: LogDir, threads: int) -> Replay:
    """Replay a directory's journal, on more than `threads` if it has many logs. Raises `OSError`."""
    replay = Replay(log_dir)
    replay.run(lambda work, logs: _map(work, logs, _syncing_threads(len(logs), threads), "log-replay"))
    return replay


def closing_threads(logs: Sequence[PartitionLog], at_least: int) -> int:
    """How many threads should close these logs.

    A stop with many unflushed logs mostly waits for syncs, and those of several threads share the disk's work.
    """
    return _syncing_threads(sum(log.local.unflushed_messages > 0 for log in logs), at_least)


def close_logs(logs: Sequence[PartitionLog], threads: int) -> bool:
    """Flush and close all logs, as a clean stop does; False if one failed, or has to be recovered again."""
    return all(_map(_close_log, logs, threads, "log-closing"))


def _close_log(log: PartitionLog) -> bool:
    try:
        unflushed = log.local.segments.from_floor(log.recovery_point)
        flush_for_stop(log)
        log.close()
        for segment in unflushed:
            seal_segment(log.access, segment, is_last=True)
    except (LogError, OSError):
        logger.exception("%s: could not be closed cleanly", log.topic_partition)
        return False
    return log.losses.gap_offset is None


def _log_bytes(directory: str) -> int:
    with os.scandir(directory) as entries:
        return sum(entry.stat().st_size for entry in entries if entry.is_file() and entry.name.endswith(LOG_SUFFIX))
