"""Child processes that can be asked to stop, paused and killed, although Windows has no signals for that.

A stop is a message on a `Channel`, which the child turns into a SIGTERM of its own. A console event would need a shared
console, which an IDE may lack. A server runs in a job whose only handle its parent has, so Windows ends it, and all
that it has started, when the parent ends.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import threading
import weakref
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, Any, Final, NoReturn

assert sys.platform == "win32"

import win32api
import win32con
import win32job

from odradek.platform import ALTERNATIVE
from odradek.platform.windows.channel import Channel, open_channel
from odradek.platform.windows.errors import checked

SIGCONT: Final = -18
SIGSTOP: Final = -19
"""Only `Child.send_signal` knows these two."""
_KILLED = 128 + 9
"""The exit code that a shell reports after SIGKILL."""
_STOP_CHANNEL = "ODRADEK_PARENT_CHANNEL"


class Child(subprocess.Popen[bytes]):
    """Runs a child process that can be stopped, paused and killed as if by signals. It writes its text as UTF-8."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str], **options: Any) -> None:
        self.job: Any = None
        self._is_paused = False
        self._stops = Channel()
        weakref.finalize(self, self._stops.close)
        environment = {**environment, **self._stops.environment, _STOP_CHANNEL: self._stops.name, "PYTHONUTF8": "1"}
        if command[0] == sys.executable and sys.prefix != sys.base_prefix:
            # A virtual environment's python.exe only launches the interpreter, whose process is the one to act on.
            # `multiprocessing` goes around it in the same way.
            environment["__PYVENV_LAUNCHER__"] = sys.executable
            command = [getattr(sys, "_base_executable", sys.executable), *command[1:]]
        super().__init__(command, env=environment, **options)

    def send_signal(self, sig: int) -> None:
        if self.poll() is not None:
            return
        if sig == signal.SIGTERM:
            self.terminate()
        elif self._is_paused != (sig == SIGSTOP):  # Windows would count the pauses
            import psutil

            with suppress(psutil.NoSuchProcess):
                process = psutil.Process(self.pid)
                process.resume() if self._is_paused else process.suspend()
            self._is_paused = not self._is_paused

    def terminate(self) -> None:
        """Ask it to stop. One that has not connected yet has opened nothing, and is killed."""
        if (connection := self._stops.connection(0)) is None:
            self.kill()
            return
        with suppress(OSError):  # it has ended
            connection.send(b"\0")


def start_program(
    command: Sequence[str],
    stdout: int | IO[bytes] | None,
    stderr: int | IO[bytes] | None,
    environment: Mapping[str, str] | None = None,
    *,
    descriptors: Sequence[int] = (),
    directory: os.PathLike[str] | None = None,
    is_server: bool = False,
) -> subprocess.Popen[bytes]:
    assert not descriptors, "a child opens a Channel instead"
    environment = os.environ if environment is None else environment
    # A server has a hidden console, or each of its helpers would open a window. A supervisor needs none.
    console = subprocess.CREATE_NO_WINDOW if is_server else subprocess.DETACHED_PROCESS
    streams = {"stdin": subprocess.DEVNULL, "stdout": stdout, "stderr": stderr}
    child = Child(command, environment, cwd=directory, creationflags=console, **streams)
    if is_server:
        try:
            child.job = _job_of(child.pid)
        except OSError as error:
            child.kill()
            child.wait()
            raise OSError(f"Windows refuses a job object for a server: {error.strerror}; {ALTERNATIVE}") from error
    return child


def _job_of(pid: int) -> Any:
    job = checked(win32job.CreateJobObject, None, "")
    limits = checked(win32job.QueryInformationJobObject, job, win32job.JobObjectExtendedLimitInformation)
    limits["BasicLimitInformation"]["LimitFlags"] = win32job.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
    checked(win32job.SetInformationJobObject, job, win32job.JobObjectExtendedLimitInformation, limits)
    process = checked(win32api.OpenProcess, win32con.PROCESS_SET_QUOTA | win32con.PROCESS_TERMINATE, False, pid)
    checked(win32job.AssignProcessToJobObject, job, process)
    return job


def kill_session(server: Any) -> None:
    checked(win32job.TerminateJobObject, server.job, _KILLED)


def die() -> NoReturn:
    os._exit(_KILLED)


def obey_parent() -> bool:
    """Make this process obey its parent's requests to stop.

    Call it at the very start. Returns False if this process is no `Child`.
    """
    if (name := os.environ.pop(_STOP_CHANNEL, None)) is None:
        return False
    try:
        stops = open_channel(name)
    except OSError:  # the parent has ended, perhaps before it made the job
        die()
    threading.Thread(target=_relay, args=(stops,), name="parent-watch", daemon=True).start()
    return True


def _relay(stops: socket.socket) -> None:
    with stops, suppress(OSError):
        while stops.recv(1):
            signal.raise_signal(signal.SIGTERM)
