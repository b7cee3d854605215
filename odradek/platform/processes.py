"""Child processes, and the signals that stop a process."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import IO, TYPE_CHECKING, Any, Final, NoReturn

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

__all__ = [
    "SIGCONT", "SIGSTOP", "STOP_SIGNALS", "Channel", "die", "kill_session", "on_stop_signal", "open_channel",
    "read_signals", "signal_pipe", "start_program",
]  # fmt: skip

Stream = int | IO[bytes] | None

if sys.platform == "win32":
    from odradek.platform.windows.channel import Channel, open_channel
    from odradek.platform.windows.children import SIGCONT, SIGSTOP, die, kill_session, start_program
    from odradek.platform.windows.signals import STOP_SIGNALS, on_stop_signal, read_signals, signal_pipe
else:
    SIGCONT: Final = signal.SIGCONT
    SIGSTOP: Final = signal.SIGSTOP
    STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT)

    def start_program(
        command: Sequence[str],
        stdout: Stream,
        stderr: Stream,
        environment: Mapping[str, str] | None = None,
        *,
        descriptors: Sequence[int] = (),
        directory: os.PathLike[str] | None = None,
        is_server: bool = False,
    ) -> subprocess.Popen[bytes]:
        """Start a program without input, out of the reach of the terminal's Ctrl-C. Raises `OSError`.

        Its `send_signal` takes SIGTERM, `SIGSTOP` and `SIGCONT` on every system. On Windows it inherits no
        `descriptors`, and if it `is_server`, it ends with this process.
        """
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=stderr,
            env=environment,
            pass_fds=descriptors,
            cwd=directory,
            start_new_session=True,
        )

    def kill_session(server: Any) -> None:
        """Kill a server and what it has started. Raises `ProcessLookupError`."""
        os.killpg(server.pid, signal.SIGKILL)

    def die() -> NoReturn:
        """End this process as if it were killed."""
        signal.raise_signal(signal.SIGKILL)
        raise AssertionError("unreachable")

    def signal_pipe() -> int:
        """A descriptor that gets the number of each handled signal, whichever thread takes it. For the main thread."""
        reader, writer = os.pipe()
        os.set_blocking(writer, False)
        signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
        return reader

    def read_signals(reader: int, count: int) -> bytes:
        """Wait for at least one number in a `signal_pipe`."""
        return os.read(reader, count)

    def on_stop_signal(loop: AbstractEventLoop, callback: Callable[[], object]) -> None:
        """Have the main thread's event loop handle the `STOP_SIGNALS`."""
        for number in STOP_SIGNALS:
            loop.add_signal_handler(number, callback)

    class Channel:
        """A private connection to a child that is yet to be started, with `environment` and the sockets `inherited`.

        The caller closes those after the start. The child passes `name` to `open_channel`.
        """

        def __init__(self) -> None:
            self._ours, theirs = socket.socketpair()
            self.name = str(theirs.fileno())
            self.environment: dict[str, str] = {}
            self.inherited = [theirs]

        def connection(self, wait_s: float) -> socket.socket | None:
            """The parent's end; None if the child has not opened its own within that time."""
            return self._ours

        def close(self) -> None:
            self._ours.close()

    def open_channel(name: str) -> socket.socket:
        """The child's end of a `Channel`. Raises `OSError`."""
        end = socket.socket(fileno=int(name))
        end.set_inheritable(False)
        return end
