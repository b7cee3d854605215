"""The effectively-once writes of this process, and their abort when they or the program end."""

from __future__ import annotations

import contextlib
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Mapping
from pathlib import Path

from odradek.spark_jobs.connector.patches.sigterm import Sigterm
from odradek.spark_jobs.connector.writing.aborting import abort_write
from odradek.spark_jobs.connector.writing.outages import warn_of_open_transactions
from odradek.spark_jobs.connector.writing.unfinished import ENDED_OPTION, RECORD_OPTION, Unfinished, new_token
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.clock import SystemClock

EXIT_MS = 30_000
SIGTERM_MS = 8_000
"""Docker sends SIGKILL after ten seconds."""


class Run:
    """One call of `save`, or a stream from its start to its end.

    Its thread exists from the start, because Python 3.12 starts none at exit.
    """

    def __init__(self, options: Mapping[str, str], stem: str, ended: str, on_done: Callable[[Run], None]) -> None:
        self.internal_options = {RECORD_OPTION: stem, ENDED_OPTION: ended}
        self.record = Unfinished(stem)
        self._options = {name: text for name, text in options.items() if name not in self.internal_options}
        self._on_done = on_done
        self._is_over, self._is_done = threading.Event(), threading.Event()
        threading.Thread(target=self._abort_when_over, name="odradek-unfinished-write", daemon=True).start()

    def end(self) -> None:
        """Begin to abort what Spark has neither committed nor aborted."""
        self._is_over.set()

    def wait(self, timeout_s: float | None = None) -> bool:
        return self._is_done.wait(timeout_s)

    def _abort_when_over(self) -> None:
        self._is_over.wait()
        try:
            if tokens := self.record.tokens():
                abort_write(WriteOptions.parse(self._options), tokens)
                self.record.remove(tokens)
        finally:
            self._on_done(self)
            self._is_done.set()


class Program:
    """The running writes of the process that has created it, which it aborts at its end. It is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._runs: set[Run] = set()
        self._directory: str | None = None
        """Of the records. Spark's own scratch directory would vanish with `spark.stop()`, or with the JVM."""
        self._ended_files: set[Path] = set()
        self._has_ended = False
        self.sigterm = Sigterm(lambda: self._end(SIGTERM_MS))

    def begin(self, options: Mapping[str, str], spark_directory: str) -> Run:
        """Register a new run of a write, and arm the SIGTERM handler.

        `spark_directory` must last as long as the JVM, which may try to start a batch after this process is gone.
        """
        self.sigterm.hold()
        ended = Path(spark_directory, f"odradek-ended-{os.getpid()}")
        with self._lock:
            self._directory = self._directory or tempfile.mkdtemp(prefix="odradek-writes-")
            self._ended_files.add(ended)
            if self._has_ended:
                _touch(ended)
            # The program's own exit handlers may still write, since it waits for them.
            is_awaited = self._has_ended and threading.current_thread() is threading.main_thread()
            stem = os.path.join(self._directory, new_token())
            run = Run(options, stem, "" if is_awaited else str(ended), self._forget)
            self._runs.add(run)
            self.sigterm.arm()
        return run

    def exit(self) -> None:
        self._end(EXIT_MS)
        self.sigterm.hold()

    def _forget(self, run: Run) -> None:
        with self._lock:
            self._runs.discard(run)
            if self._runs:
                return
            self._remove_directory()
            # A container's first process would ignore the signal, and go on writing until SIGKILL comes.
            if os.getpid() != 1:
                self.sigterm.disarm()

    def _end(self, limit_ms: int) -> None:
        clock = SystemClock()
        deadline = clock.monotonic_ms() + limit_ms
        with self._lock:
            self._has_ended = True
            for file in self._ended_files:
                _touch(file)
            runs = list(self._runs)
        for run in runs:
            run.end()
        if not all(run.wait(max(0, deadline - clock.monotonic_ms()) / 1000) for run in runs):
            warn_of_open_transactions([], f"the program is ending, and has waited {limit_ms // 1000} s for the brokers")
        with self._lock:
            self._remove_directory()

    def _remove_directory(self) -> None:
        if self._directory is not None:
            shutil.rmtree(self._directory, ignore_errors=True)
        self._directory = None


def _touch(file: Path) -> None:
    with contextlib.suppress(OSError):  # Spark has stopped, and removed its directory
        file.touch()
