"""A child process with a log file, that is always stopped and reaped."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.client.errors import CommandError
from odradek.dev.children import program
from odradek.dev.children.parent import tie
from odradek.dev.children.template.fork import Fork
from odradek.dev.children.template.owner import TEMPLATE, Template
from odradek.network.addresses import check_wildcard
from odradek.platform.processes import SIGCONT, kill_session, start_program
from odradek.platform.sockets import REUSE_ADDRESS, connect
from odradek.timer.chance import SystemChance
from odradek.timer.plurals import counted

ODRADEK = program.ODRADEK
# Longer than a broker's controlled shutdown; then the process is killed.
STOP_TIMEOUT_S = 30.0


class ManagedProcess:
    """A program in a session of its own, so that Ctrl-C reaches only its manager, who stops it in order.

    Standard output and error go to ``log_file``, or with ``shares_output`` to those of this process.
    """

    _template: Template | None = None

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
            fork = self._template.fork(command, environment, numbered, directory) if self._template else None
            self._process: Fork | subprocess.Popen[bytes] = fork or start_program(
                command,
                None if shares_output else output,
                None if shares_output else subprocess.STDOUT,
                environment,
                descriptors=(*inherited, *descriptors),
                directory=directory,
                is_server=True,
            )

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
        """SIGKILL to it and to what it has started in its session, and reap it."""
        self.send_kill()
        self._process.wait()

    def send_kill(self) -> None:
        if self.is_running:
            with contextlib.suppress(ProcessLookupError):
                kill_session(self._process)

    def stop(self, timeout_s: float = STOP_TIMEOUT_S) -> int:
        """SIGTERM, wait, and kill it when the time is over. Returns the exit code."""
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


class LoggedServer(ManagedProcess):
    """A server with a log file. It is forked, and then always tied, if this process has a suitable template."""

    _template = TEMPLATE


# Below the range from which systems take the ports of outgoing connections: one of those could be in use again
# before its new owner has bound it.
PORTS = range(10_000, 32_768)
_given: set[int] = set()


def free_ports(count: int, host: str = "127.0.0.1", *, consecutive: bool = False) -> list[int]:
    """Ports that nobody listens on at the moment, all different, or one behind the other. Raises CommandError.

    None is given a second time soon: who got it may not listen yet.
    """
    chance = SystemChance()
    if len(_given) > len(PORTS) // 2:
        _given.clear()
    for _ in range(1000):
        start = chance.choice(PORTS[: len(PORTS) - count])
        ports = list(range(start, start + count)) if consecutive else chance.sample(PORTS, count)
        if _given.isdisjoint(ports) and all(_is_free(host, port) for port in ports):
            _given.update(ports)
            return ports
    raise CommandError(f"cannot find {counted(count, 'free port')} on {host}")


def _is_free(host: str, port: int) -> bool:
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, REUSE_ADDRESS)
        try:
            check_wildcard(port, socket.AF_INET)
            listener.bind((host, port))
        except OSError:
            return False
        return True


def is_listening(host: str, port: int) -> bool:
    """Whether a connection is accepted now."""
    try:
        with connect((host, port), 1.0):
            return True
    except OSError:
        return False
