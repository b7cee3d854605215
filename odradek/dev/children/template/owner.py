"""The template of this process. Users' processes import this module, so it needs only the standard library."""

from __future__ import annotations

import atexit
import contextlib
import os
import site
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.dev.children.template.channel import CANNOT_FORK, READY, STARTED, Order, read_report, send_descriptors
from odradek.dev.children.template.fork import Fork
from odradek.platform.children.parent import uses_pipe
from odradek.platform.children.program import ODRADEK

_INHERITED = "ODRADEK_PARENT_TEMPLATE"
_PATIENCE_S = 20.0
"""For a template that does not respond. The first request also waits for its imports."""
_REPLACEMENTS = 3
"""Of templates that have died or hung. Whatever keeps ending them would make each cluster slower than its programs."""
SWITCH = "ODRADEK_NO_TEMPLATE"
READ_AT_START = (
    *("PYTHON", "_PYTHON", "__PYVENV", "TMPDIR", "TZ", "LANG", "LC_", "LOCPATH"),  # by the interpreter
    *("LD_", "GLIBC_", "MALLOC_", "OPENSSL_", "SSL", "FAKETIME"),  # by C libraries
    *("COVERAGE_", "COV_CORE_", "SETUPTOOLS_"),  # by .pth files
    *("ODRADEK_NO_EXTENSIONS", "CRAMJAM_"),  # by imports
)
"""The beginnings of variables' names. A fork gets the current value of every other variable."""
_OF_STATUS = (b"Umask", b"Uid", b"Gid", b"Groups", b"Cap", b"NoNewPrivs", b"Seccomp", b"Cpus_allowed")
_THREAD = Path("/proc/thread-self")


class Template:
    """Starts one process at the first `prepare`. That ends with this process and the supervisors that it has forked."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._requests: socket.socket | None = None
        """None before the start, and after the template has failed."""
        self._process: subprocess.Popen[bytes] | None = None
        self._conditions: object = None
        """Those of the latest template. None if the next `prepare` shall start one."""
        self._replacements = _REPLACEMENTS
        self._last_conditions: object = None
        self._tied: list[Fork] = []
        """A server would end with the last reference to its channel."""

    def prepare(self) -> None:
        """Start the template, or replace it if it has died or two clusters in a row have had other conditions.

        Call it before each cluster.
        """
        if not _may_fork(os.environ):
            return
        with self._lock, contextlib.suppress(OSError):
            if self._process is not None and self._process.poll() is not None:
                self._give_up()
            now = conditions(os.environ)
            before, self._last_conditions = self._last_conditions, now
            if self._conditions is None or self._conditions != now == before:
                self.close()
                self._conditions = now
                self._start()

    def adopt(self) -> None:
        """For a supervisor: use the template that it was forked from, if any."""
        if descriptor := os.environ.pop(_INHERITED, ""):
            self._requests = socket.socket(fileno=int(descriptor))
            self._requests.set_inheritable(False)
            self._conditions = conditions(os.environ)

    def fork(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        descriptors: Mapping[int, int],
        directory: Path | None = None,
        *,
        is_supervisor: bool = False,
    ) -> Fork | None:
        """Run one of our commands in a new session. None means that the caller must start a program.

        `descriptors` are by their numbers in the server. A supervisor gets the template too, and outlives this
        process. Any other server is killed when this process ends.
        """
        if self._requests is None or tuple(command[: len(ODRADEK)]) != ODRADEK or not _may_fork(environment):
            return None
        with self._lock, contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            if self._requests is None or conditions(environment) != self._conditions:
                return None
            place = os.open(directory or ".", os.O_PATH | os.O_DIRECTORY)
            stack.callback(os.close, place)
            if is_supervisor:
                number = max(descriptors) + 1
                environment = {**environment, _INHERITED: str(number)}
                descriptors = {**descriptors, number: self._requests.fileno()}
            order = Order(list(command), dict(environment), place, dict(descriptors), not is_supervisor)
            fork = self._place(self._requests, order)
            self._tied = [each for each in self._tied if each.poll() is None] + [fork] * order.tied
            return fork
        return None

    def close(self) -> None:
        """End the template. Its forks keep running."""
        requests, process, self._requests, self._process = self._requests, self._process, None, None
        if requests is not None:
            requests.close()
        if process is not None:
            process.kill()
            process.wait()

    def after_fork(self) -> None:
        """A fork of this process, such as one of `multiprocessing`, starts a template of its own.

        Under gevent this also runs for each subprocess, and a wait for the parent's template would never end.
        """
        if self._process is not None:
            self._process.returncode = 0  # no warning that it still runs
            self._process = None
        self.close()
        for each in self._tied:
            each.leave()
        self._lock, self._conditions, self._tied = threading.RLock(), None, []

    def _give_up(self) -> None:
        process = self._process
        self.close()
        if process is not None and process.returncode != CANNOT_FORK and self._replacements:
            self._replacements -= 1
            self._conditions = None

    def _start(self) -> None:
        self._requests, theirs = socket.socketpair()
        with theirs:
            self._process = subprocess.Popen(
                [*ODRADEK, "_template", str(theirs.fileno())],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,  # if it fails, a program meets the same error and reports it
                pass_fds=[theirs.fileno()],
                start_new_session=True,
            )

    def _place(self, requests: socket.socket, order: Order) -> Fork:
        """Have the template fork a server for the order. If that fails, give the template up and raise OSError."""
        ours, theirs = socket.socketpair()
        with contextlib.ExitStack() as on_failure:
            on_failure.enter_context(ours)
            ours.settimeout(_PATIENCE_S)
            try:
                with theirs:
                    send_descriptors(requests, b"?", [theirs.fileno()])
                _expect(ours, READY)
                order.send(ours)
                pid = _expect(ours, STARTED)
            except OSError:
                self._give_up()
                raise
            on_failure.pop_all()
        return Fork(ours, pid)


def _may_fork(environment: Mapping[str, str]) -> bool:
    """Whether servers may be forked from a template.

    That needs Linux: macOS's system libraries do not survive a fork.
    """
    return not uses_pipe() and environment.get(SWITCH, "") in ("", "0")


def conditions(environment: Mapping[str, str]) -> object:
    """What a fork would take over from the template's start, where a new program takes it from its parent now.

    Equal values mean that a fork equals a program that this thread starts with `environment`. Raises OSError.
    """
    search, user_site = environment.get("PYTHONPATH"), _user_site(environment)
    return (
        sys.executable,
        {name: value for name, value in environment.items() if name.startswith(READ_AT_START)},
        [os.path.abspath(each) for each in search.split(os.pathsep)] if search else [],
        user_site,
        _installations([*site.getsitepackages(), *user_site]),
        [line for line in (_THREAD / "status").read_bytes().splitlines() if line.startswith(_OF_STATUS)],
        [path.read_bytes() for path in _present("limits", "cgroup")],
        [path.readlink() for path in _present("ns/mnt", "ns/net", "ns/user")],
        os.getpriority(os.PRIO_PROCESS, 0),
    )


def _present(*names: str) -> list[Path]:
    """Return those of the thread's named files that exist. A kernel or a sandbox may lack some."""
    return [_THREAD / name for name in names if os.path.lexists(_THREAD / name)]


def _user_site(environment: Mapping[str, str]) -> list[str]:
    """The user's folder of packages, if a program would search it. `HOME` has no other effect on a start."""
    if not (site.ENABLE_USER_SITE or sys.flags.no_user_site):  # a program does not inherit the flag
        return []
    home = environment.get("HOME", os.path.expanduser("~"))
    base = environment.get("PYTHONUSERBASE") or f"{home}/.local"
    folder = base + site.getusersitepackages().removeprefix(site.getuserbase())
    return [os.path.abspath(folder)] if os.path.isdir(folder) else []


def _installations(folders: list[str]) -> set[str]:
    """The installed packages with their versions, and the files that extend the interpreter's path."""
    names = set()
    for folder in folders:
        with contextlib.suppress(OSError):
            names.update(os.listdir(folder))
    return {name for name in names if name.endswith((".dist-info", ".pth"))}


def _expect(channel: socket.socket, expected: int) -> int:
    kind, number = read_report(channel)
    if kind != expected:
        raise ConnectionError("the template has exited")
    return number


TEMPLATE = Template()
atexit.register(TEMPLATE.close)
if sys.platform == "linux":
    os.register_at_fork(after_in_child=TEMPLATE.after_fork)
