"""A child process with a log file, that is always stopped and reaped."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Protocol

from odradek.platform.children.parent import tie
from odradek.platform.processes import SIGCONT, kill_session, start_program

# Longer than a broker's controlled shutdown; then the process is killed.
STOP_TIMEOUT_S = 30.0


class Process(Protocol):
    """What is used of a `subprocess.Popen`."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self, timeout: float | None = None) -> int: ...

    def send_signal(self, number: int, /) -> None: ...


class ManagedProcess:
    """A program in a session of its own, so that Ctrl-C reaches only its manager, who stops it in order.

    Standard output and error go to ``log_file``, or with ``shares_output`` to those of this process.
    """

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        log_file: Path,
        *,
        environment: Mapping[str, str] | None = None,
        directory: Path | None = None,
        tied: bool = False,
        descriptors: Sequence[int] = (),
        shares_output: bool = False,
    ) -> None:
        """``tied``: it ends with this process, however this one ends, if its program calls `end_with_parent`."""
        self.name = name
        self.log_file = log_file
        log_file.parent.mkdir(parents=True, exist_ok=True)
        tie_environment, inherited = tie() if tied else ({}, ())
        environment = {**os.environ, **tie_environment, **(environment or {})}
        with log_file.open("ab") as output:
            numbered = {1: output.fileno(), 2: output.fileno()} | {each: each for each in descriptors}
            fork = self._fork(command, environment, numbered, directory)
            self._process: Process = fork or start_program(
                command,
                None if shares_output else output,
                None if shares_output else subprocess.STDOUT,
                environment,
                descriptors=(*inherited, *descriptors),
                directory=directory,
                is_server=True,
            )

    def _fork(
        self, command: Sequence[str], environment: dict[str, str], files: Mapping[int, int], directory: Path | None
    ) -> Process | None:
        """Start the command by forking, with `files` as its descriptors. Returns None if it must start as a program."""
        return None

    @property
    def pid(self) -> int:
        """Process id."""
        return self._process.pid

    def poll(self) -> int | None:
        """Exit code, None while it runs (negative: the signal that ended it)."""
        return self._process.poll()

    @property
    def is_running(self) -> bool:
        """Whether it has not ended."""
        return self._process.poll() is None

    def signal(self, number: int) -> None:
        """Send a signal if it still runs."""
        if self.is_running:
            with contextlib.suppress(ProcessLookupError):
                self._process.send_signal(number)

    def terminate(self) -> None:
        """Ask it to stop (SIGTERM)."""
        self.signal(signal.SIGTERM)

    def kill(self) -> None:
        """Kill the process and what it has started in its session with SIGKILL, and reap it."""
        self.send_kill()
        self._process.wait()

    def send_kill(self) -> None:
        if self.is_running:
            with contextlib.suppress(ProcessLookupError):
                kill_session(self._process)

    def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> int:
        """Stop the process with SIGTERM, and kill it when the time is over. Returns the exit code."""
        self.signal(SIGCONT)
        self.terminate()
        try:
            return self._process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self.kill()
            return self._process.wait()

    def log_tail(self, lines: int = 20) -> str:
        """The end of its log."""
        with contextlib.suppress(OSError):
            size = self.log_file.stat().st_size
            with self.log_file.open("rb") as file:
                file.seek(max(0, size - 16_384))
                return "\n".join(file.read().decode("utf-8", "replace").splitlines()[-lines:])
        return ""
