"""A child process that serves its parent's requests: `Helper` in the parent, and `run_helper` in the child.

It is a new program, because a fork of a process with threads would have their locks, held for ever. It ends with its
parent, however that ends: a waiting helper finds its connection closed, and a busy one looks for its parent.
"""

from __future__ import annotations

import atexit
import math
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress

from odradek.platform import IS_WINDOWS, left_out
from odradek.platform.helper_link import Link, Message
from odradek.platform.processes import Channel, die, open_channel, start_program
from odradek.timer.clock import SystemClock

if sys.platform != "win32":
    import resource

MEMORY_BYTES = 512 << 20
"""The address space of a limited helper."""

_OUT_OF_MEMORY = 3
"""An exit status. A helper aborts instead if too little memory is left to raise MemoryError."""
_END_S = 2.0
_CONNECT_S = 0.1
_GRACE_MS = 1_000
_LOOK_S = 0.25
"""The CPU time between two looks for the parent."""


class HelperError(Exception):
    """The helper is gone, could not be started, or cannot do its work. The message is the reason."""

    def __init__(self, reason: str, *, is_late: bool = False, lacks_memory: bool = False) -> None:
        super().__init__(reason)
        self.is_late = is_late
        self.lacks_memory = lacks_memory


class Helper:
    """Runs `module`, which calls `run_helper`. `name` is the subject of its errors, such as "the cleaner process".

    One thread at a time may start it and ask it. Any thread may interrupt or close it.
    """

    def __init__(self, module: str, name: str) -> None:
        self._module = module
        self._name = name
        self._clock = SystemClock()
        # Lock-free: both are replaced whole, and `start` looks at the flag again once there is a process.
        self._child: tuple[subprocess.Popen[bytes], Link] | None = None
        self.is_interrupted = False

    @property
    def pid(self) -> int | None:
        """The child's process id. It is None before a start, after a failure and after `close`."""
        child = self._child
        return None if child is None else child[0].pid

    @property
    def is_running(self) -> bool:
        """Whether the child runs. Unlike `pid`, this notices a process that has ended since its last response."""
        child = self._child
        return child is not None and child[0].poll() is None

    def start(self) -> None:
        """Start a process in place of any earlier one. Raises HelperError."""
        self.close()
        if self.is_interrupted:
            raise HelperError(f"{self._name} is closed")
        try:
            self._child = _launch(self._module)
        except OSError as error:
            raise HelperError(f"{self._name} cannot be started: {error}") from error
        if self.is_interrupted:
            raise self._failure(kill=True)

    def ask(self, request: Message, timeout_ms: float = math.inf, max_bytes: int = 1 << 20) -> Message:
        """The response, which can have a descriptor only if the request has one.

        Raises HelperError, and ends the process, if the response is missing, late, too large or malformed.
        """
        if (child := self._child) is None:
            raise HelperError(f"{self._name} is closed")
        deadline_ms = self._clock.monotonic_ms() + timeout_ms
        try:
            child[1].write(request, deadline_ms)
            return child[1].read(deadline_ms, max_bytes, takes_fd=request.fd is not None)[0]
        except ConnectionError as error:  # it is exiting, and its own status tells why
            raise self._failure(kill=False) from error
        except (OSError, ValueError, RecursionError) as error:
            raise self._failure(kill=True, is_late=isinstance(error, TimeoutError)) from error

    def interrupt(self) -> None:
        """Kill the process. A call in progress fails now, and so does every later one."""
        self.is_interrupted = True
        if (child := self._child) is not None:
            child[0].kill()
            child[1].shut_down()

    def close(self) -> int | None:
        """End the process, by force if it takes too long, and return its exit status. None if there is no process."""
        child, self._child = self._child, None
        if child is None:
            return None
        process, link = child
        link.close()
        with suppress(subprocess.TimeoutExpired):
            process.wait(_END_S)
        process.kill()
        return process.wait()

    def _failure(self, *, kill: bool, is_late: bool = False) -> HelperError:
        if kill and (child := self._child) is not None:
            child[0].kill()
        status = self.close()
        if sys.platform != "win32" and status == -signal.SIGALRM:
            is_late = True
        reason = f"{self._name} exited with status {status}"
        return HelperError(reason, is_late=is_late, lacks_memory=status in (_OUT_OF_MEMORY, -signal.SIGABRT))


def _launch(module: str) -> tuple[subprocess.Popen[bytes], Link]:
    with ExitStack() as on_failure, ExitStack() as inherited:
        channel = on_failure.enter_context(closing(Channel()))
        descriptors = [inherited.enter_context(each).fileno() for each in channel.inherited]
        command = [sys.executable, "-P", "-m", module, channel.name, str(os.getpid())]
        # It imports from this process's path alone.
        environment = {**os.environ, **channel.environment, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
        process = start_program(command, subprocess.DEVNULL, None, environment, descriptors=descriptors, is_server=True)
        while (connection := channel.connection(_CONNECT_S)) is None:
            if process.poll() is not None:
                raise OSError(f"it exited with status {process.returncode}")
        on_failure.pop_all()
    return process, Link(connection)


# In the helper


class Parent:
    """The other end, as a helper sees it. Calls raise ConnectionError once the parent has closed it or is gone."""

    def __init__(self, link: Link) -> None:
        self._link = link

    def receive(self) -> Message:
        """The next request. If no response follows in time, the kernel ends the process, even inside compiled code."""
        request, wait_ms = self._link.read(takes_fd=not IS_WINDOWS)
        if sys.platform != "win32" and wait_ms != math.inf:
            signal.setitimer(signal.ITIMER_REAL, (wait_ms + _GRACE_MS) / 1000)
        return request

    def respond(self, response: Message) -> None:
        if sys.platform != "win32":
            signal.setitimer(signal.ITIMER_REAL, 0)
        self._link.write(response)


def run_helper(serve: Callable[[Parent], None], *, is_limited: bool = False) -> None:
    """The main function of a helper. One that `is_limited` has `MEMORY_BYTES`, no core file and no output."""
    channel, parent_pid = sys.argv[1:]
    for number in (signal.SIGINT, signal.SIGTERM):  # a service manager tells all processes; the parent tells this one
        signal.signal(number, signal.SIG_IGN)
    _end_with(int(parent_pid))
    if is_limited:
        _limit()
    try:
        with suppress(ConnectionError), open_channel(channel) as connection:
            serve(Parent(Link(connection)))
    except MemoryError:
        sys.exit(_OUT_OF_MEMORY)


def _end_with(parent_pid: int) -> None:
    if sys.platform != "win32":  # there, `start_program` has seen to it
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.signal(signal.SIGVTALRM, lambda *_: os.getppid() == parent_pid or die())
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM, signal.SIGVTALRM])
        signal.setitimer(signal.ITIMER_VIRTUAL, _LOOK_S, _LOOK_S)
        atexit.register(signal.setitimer, signal.ITIMER_VIRTUAL, 0)  # Python removes the handler as it exits


def _limit() -> None:
    if sys.platform == "win32":
        sys.exit(left_out("a process with limits"))
    else:
        for kind, limit in ((resource.RLIMIT_AS, MEMORY_BYTES), (resource.RLIMIT_CORE, 0)):
            with suppress(ValueError, OSError):  # the hard limit is lower already, or the system has no such limit
                resource.setrlimit(kind, (limit, limit))
    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())  # protoc would quote schemas into the parent's log
