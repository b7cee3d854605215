"""A forked server, seen from its owner."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import threading

from odradek.dev.children.template.channel import ENDED, read_report

_REAPING_S = 5.0


class Fork:
    """Controls a forked server with the methods of `subprocess.Popen`.

    As there, the process id is not reused until the status has been read.
    """

    def __init__(self, channel: socket.socket, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._channel = channel
        self._owner = os.getpid()
        self._reading = threading.Lock()

    def poll(self) -> int | None:
        self._read_status(0)
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the server to exit, and return its status. Raises `subprocess.TimeoutExpired`."""
        self._read_status(None if timeout is None else max(0, timeout))
        if self.returncode is None:
            raise subprocess.TimeoutExpired(str(self.pid), timeout or 0)
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def leave(self) -> None:
        """Give up its status. A tied server ends when no process has the channel any more."""
        self.returncode = 0
        self._channel.close()

    def _read_status(self, timeout_s: float | None) -> None:
        """A fork of the owner leaves the status to the owner."""
        if os.getpid() != self._owner or not self._reading.acquire(timeout=-1 if timeout_s is None else timeout_s):
            return
        try:
            if self.returncode is None:
                self._channel.settimeout(timeout_s)
                with contextlib.suppress(BlockingIOError, TimeoutError):
                    kind, status = read_report(self._channel)
                    self.returncode = status if kind == ENDED else -signal.SIGKILL  # it dies with its keeper
                    self._release()
        finally:
            self._reading.release()

    def _release(self) -> None:
        """Have the keeper reap the server, and wait until it exits."""
        with self._channel, contextlib.suppress(OSError):
            self._channel.shutdown(socket.SHUT_WR)
            self._channel.settimeout(_REAPING_S)
            self._channel.recv(1)
