"""The supervisor of a cluster, seen from the program that uses it: its process, and a connection that steers it.

The supervisor (`odradek dev --control`) starts ZooKeeper and the brokers, answers requests, and ends everything when
the last connection to it has gone, however its owner ended.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from odradek.cluster.advice import for_python
from odradek.cluster.spare_connections import SpareConnections
from odradek.dev.children.template.fork import Fork
from odradek.dev.children.template.owner import TEMPLATE
from odradek.dev.unmocked import from_json, random_hex, to_json
from odradek.errors import ClusterError, unsupported_platform
from odradek.platform.children.program import ODRADEK

_HOST = "127.0.0.1"
_TOKEN = "ODRADEK_CONTROL_TOKEN"
# The supervisor stops a cluster in seconds; the last resort against one that hangs.
_STOP_TIMEOUT_S = 60.0
_CONNECT_TIMEOUT_S = 10.0
# Longer than anything that the supervisor itself gives up on.
_ANSWER_TIMEOUT_S = 180.0
# Half of what the supervisor buffers before it drops a connection, since an interrupted request may precede.
_MAX_REQUEST_BYTES = 1 << 19


@dataclass(frozen=True)
class Address:
    """Where a supervisor listens, and what it wants to hear first."""

    port: int
    token: str
    pid: int


class Connection:
    """One connection to a supervisor; it keeps the cluster alive. Threads take turns."""

    def __init__(self, address: Address) -> None:
        """Raises ClusterError."""
        self._lock = threading.Lock()
        self._owner = os.getpid()
        try:
            self._socket = socket.create_connection((_HOST, address.port), _CONNECT_TIMEOUT_S)
            self._socket.settimeout(_ANSWER_TIMEOUT_S)
            self._socket.sendall(address.token.encode() + b"\n")
        except OSError as error:
            raise ClusterError(f"the cluster's supervisor does not respond: {error}") from error
        self._unsent = bytearray()
        self._received = bytearray()
        self.to_brokers = SpareConnections()
        """Kept between calls, since a closed connection occupies its port for minutes. They end with this one."""

    def ask(self, do: str, **arguments: Any) -> Any:
        """One request and its answer. Raises ClusterError with what went wrong.

        A signal handler may raise at any point, as pytest-timeout's does. The next call then sends the rest of this
        request and skips its answer.
        """
        call = random_hex(8)  # no counter, which a forked process would repeat
        request = to_json({"call": call, "do": do, **arguments}) + b"\n"
        if len(request) > _MAX_REQUEST_BYTES:
            raise ClusterError(f"the arguments are larger than {_MAX_REQUEST_BYTES:,} bytes")
        try:
            with self._lock:
                self._unsent += request
                while self._unsent:
                    del self._unsent[: self._socket.send(self._unsent)]
                line = self._answer_to(call)
        except (OSError, ValueError) as error:
            raise ClusterError(f"the cluster's supervisor does not respond: {error}") from error
        answer = from_json(line)
        if "error" in answer:
            raise ClusterError(for_python(answer["error"]))
        return answer["ok"]

    def _answer_to(self, call: str) -> bytearray:
        head = to_json({"call": call})[:-1]
        while (start := self._received.find(head)) < 0 or (end := self._received.find(b"\n", start)) < 0:
            if not (chunk := self._socket.recv(65_536)):
                raise ClusterError("the cluster has exited")
            self._received += chunk
        line, self._received = self._received[start:end], self._received[end + 1 :]
        return line

    def leave(self) -> None:
        """Let go of the cluster; if nobody else is connected, it has ended when this returns.

        A forked process shares the connection with its parent, and so only closes its copy.
        """
        with contextlib.suppress(ClusterError, OSError):
            if os.getpid() == self._owner and self.ask("leave"):
                self._socket.recv(1)  # until the supervisor closes it
        self.close()

    def close(self) -> None:
        """Let go of the cluster."""
        self.to_brokers.close()
        with contextlib.suppress(OSError):
            self._socket.close()


class SupervisorProcess:
    """The process. In a session of its own, so that Ctrl-C reaches only the program, which stops it in order."""

    def __init__(self, arguments: Sequence[str]) -> None:
        """Returns once it listens. Raises ClusterError."""
        if problem := unsupported_platform():
            raise ClusterError(problem)
        token = random_hex(16)
        self._owner = os.getpid()
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 (for as long as the process)
        reader, writer = os.pipe()
        with open(reader, "rb") as output:
            try:
                self._process = _launch(arguments, token, writer, self._errors.fileno())
            finally:
                os.close(writer)
            line = output.readline()
        if not line:
            self._process.wait()
            raise ClusterError(
                self.errors().removeprefix("odradek: ") or "the cluster's supervisor exited during startup"
            )
        self.address = Address(from_json(line)["port"], token, self._process.pid)

    @property
    def is_running(self) -> bool:
        """Whether it has not ended."""
        return self._process.poll() is None

    def errors(self) -> str:
        """What it has said of what went wrong."""
        self._errors.seek(0)
        return for_python(self._errors.read().decode("utf-8", "replace").strip())

    def stop(self) -> None:
        """End the cluster; everything has ended when this returns. A forked process leaves it to its parent."""
        if os.getpid() != self._owner:
            return
        with contextlib.suppress(ProcessLookupError):
            self._process.send_signal(signal.SIGTERM)
        try:
            self._process.wait(_STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()  # and with it, by the system, its children
            self._process.wait()
        self._errors.close()

    def leave(self) -> None:
        """Let it run for as long as somebody else is connected to it."""
        self._errors.close()
        if isinstance(self._process, Fork):
            self._process.leave()
        else:
            self._process.returncode = 0  # no warning that it still runs


def _launch(arguments: Sequence[str], token: str, output: int, errors: int) -> Fork | subprocess.Popen[bytes]:
    from odradek.platform.processes import start_program  # only now, since `unsupported_platform` explains a failure

    command = [sys.executable, *ODRADEK[1:], "dev", "--control", *arguments]  # `sys.executable` may have changed
    environment = {**os.environ, _TOKEN: token}
    TEMPLATE.prepare()
    return TEMPLATE.fork(command, environment, {1: output, 2: errors}, is_supervisor=True) or start_program(
        command, output, errors, environment
    )
