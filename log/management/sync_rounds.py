"""The syncs of one log directory that writes and followers wait for.

One round runs at a time, and serves all logs that have asked since the last one began. A log whose end cannot go to the
journal syncs its own segments instead, beside the rounds, so that it delays none of them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from odradek.log.directory.admission import HEALTHY
from odradek.log.directory.log_dir import Lane, LogDir
from odradek.log.errors import StorageError
from odradek.log.journal.writer import Journal, JournaledLog
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.platform.disk import awaited
from odradek.timer.executor import run_logged

QUICK_MS = 1.0
"""A disk is quick if one of its last rounds took less, and none was `HALTING_MS` long. The others' times may include
waits for the interpreter."""
HALTING_MS = 20.0
_JUDGED_ROUNDS: Final = 16

Synced = Callable[[], None]
_Waiting = dict[PartitionLog, list[Synced]]


class SyncRounds:
    """Makes the appends to a directory's logs durable in rounds.

    Thread-safe. The queues are bounded by the logs, because a caller has one request for a log at a time.
    """

    def __init__(self, directory: LogDir, env: LogEnvironment) -> None:
        self._directory = directory
        self._env = env
        self._lock = threading.Lock()
        self._due: _Waiting = {}
        self._due_alone: _Waiting = {}
        self._is_running = False
        self._takes_newest = False
        self._since_quick = self._since_halting = _JUDGED_ROUNDS

    def add(self, log: PartitionLog, synced: Synced) -> None:
        """Have the log's records made durable by the next round, which the caller must `start` or `run_here`.

        `synced` is called without locks, also after a failure or a truncation. So it has to look at `local.synced`.
        """
        if log.local.tail is None:
            self._sync_alone(log, [synced])
            return
        with self._lock:
            self._due.setdefault(log, []).append(synced)

    def start(self) -> None:
        """Begin a round on one of the directory's threads, unless nothing is due or one is running."""
        if self._due and self._begin():
            self._directory.submit(Lane.ROUND, self._run)

    def run_here(self) -> None:
        """As `start`, but on this thread if the disk is quick, which saves two changes of thread. Hold no lock.

        An event loop may call it while the directory is watched, since another thread then takes over if it hangs.
        """
        directory = self._directory
        is_quick = self._since_quick < _JUDGED_ROUNDS <= self._since_halting
        if not (is_quick and directory.state is HEALTHY and directory.is_watched):
            self.start()
        elif self._due and self._begin():
            self._run()

    def _begin(self) -> bool:
        with self._lock:
            was_running, self._is_running = self._is_running, True
        return not was_running

    def _run(self) -> None:
        with self._lock:
            due, self._due = self._due, {}
        try:
            with awaited():
                unsynced = self._write(self._env.journals[self._directory.path], due) if due else ()
        finally:
            with self._lock:
                self._is_running = False
            self.start()  # before the calls, which may wait for another directory
        for log in unsynced:
            self._sync_alone(log, due.pop(log))
        for calls in due.values():
            _call(calls)

    def _write(self, journal: Journal, due: _Waiting) -> list[PartitionLog]:
        """Make the ends of the logs durable by one entry. Returns the logs that it could not serve."""
        journal.tail_memory.left = journal.tail_memory.limit
        taken, unsynced = [], []
        pieces: list[bytes] = []
        ends: dict[JournaledLog, int] = {}
        for log in due:
            if (tail := log.journal.take_tail()) is None:
                unsynced.append(log)
                continue
            taken.append((log, tail))
            if tail.piece:  # otherwise an earlier round has taken all
                pieces.append(tail.piece)
                ends[log.journal] = tail.end.message_offset
        began_ns = self._env.clock.monotonic_ns()
        if pieces and not journal.write(b"".join(pieces), ends):
            for log in due:
                log.journal.drop_tail()
            return list(due)
        if pieces:
            self._note_round(began_ns)
        for log, tail in taken:
            log.journal.note_synced(tail.end, tail.truncations)
        return unsynced

    def _note_round(self, began_ns: int) -> None:
        took_ms = self._directory.note_sync(began_ns)
        self._env.flush_times.update(took_ms)
        self._since_quick = 0 if took_ms < QUICK_MS else self._since_quick + 1
        self._since_halting = 0 if took_ms >= HALTING_MS else self._since_halting + 1

    # ---- a log's own sync

    def _sync_alone(self, log: PartitionLog, calls: list[Synced]) -> None:
        with self._lock:
            is_queued = log in self._due_alone
            self._due_alone.setdefault(log, []).extend(calls)
        if not is_queued:
            self._directory.submit(Lane.SYNC, self._sync_next)

    def _sync_next(self) -> None:
        """Sync the oldest and the newest waiting log in turn, so that one client's thousand logs delay no other's."""
        journal = self._env.journals.get(self._directory.path)
        with self._lock:
            self._takes_newest = not self._takes_newest
            log = next(reversed(self._due_alone) if self._takes_newest else iter(self._due_alone))
            calls = self._due_alone.pop(log)
            if journal is not None and not self._is_running:  # or only a round would give dropped tails' memory back
                journal.tail_memory.left = journal.tail_memory.limit
        if not log.access.has_failed:
            with awaited(), suppress(StorageError):  # reported: the directory fails, and with it the writes that wait
                self._sync(log, journal)
        _call(calls)

    def _sync(self, log: PartitionLog, journal: Journal | None) -> None:
        """Sync a log by itself, and time that unless it begins a term.

        That takes several syncs, and after a start all logs queue up for them, on a disk as quick as any other.
        """
        began_ns = self._env.clock.monotonic_ns()
        if journal is None or not log.config.syncs_by_default:
            log.journal.sync()
        elif log.journal.join(journal):
            return
        self._directory.note_sync(began_ns)


def _call(calls: list[Synced]) -> None:
    for synced in calls:
        run_logged(synced, "the end of a sync")
