"""Three real ZooKeeper servers that tests can kill, freeze and restart."""

from __future__ import annotations

import re
import signal
import socket
import sys
from pathlib import Path

from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import java_command
from odradek.platform.children import parent
from odradek.platform.children.child import ManagedProcess
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK, HOST, START_TIMEOUT_MS
from tests.support.proxy import Proxy
from tests.support.suspend import suspend

SERVERS = range(3)


class Ensemble:
    """A context manager: all servers serve on entry and are killed on exit. They are numbered 0 to 2.

    A server ends with the thread that started it, so call `start` from the test's own thread.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        ports = free_ports(9)
        self._ports, quorum, election = ports[:3], ports[3:6], ports[6:]
        self._members = "".join(f"server.{number}={HOST}:{quorum[number]}:{election[number]}\n" for number in SERVERS)
        self._quorum = quorum
        self._running: dict[int, ManagedProcess] = {}
        self._paused: set[int] = set()
        self.addresses = [f"{HOST}:{port}" for port in self._ports]
        self.connect = ",".join(self.addresses)

    def __enter__(self) -> Ensemble:
        try:
            for number in SERVERS:
                self.start(number)
            self.wait_ready()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for number in list(self._running):
            self.kill(number)

    def put_behind_proxy(self, number: int) -> Proxy:
        """Restart a follower with a proxy between it and the leader. While that holds, it serves old data."""
        leader = f"{HOST}:{self._quorum[self.leader()]}"
        proxy = Proxy(leader)
        self.kill(number)
        self.start(number, self._members.replace(f"={leader}:", f"={proxy.address}:"))
        assert self.wait_ready()[number] == "follower"
        return proxy

    def start(self, number: int, members: str | None = None) -> None:
        """Start a server on its existing data, without waiting for it."""
        assert number not in self._running, f"ZooKeeper server {number} is already running"
        home = self._folder / f"zookeeper-{number}"
        command = java_command(home, self._ports[number], HOST)
        (home / "data").mkdir(exist_ok=True)
        (home / "data" / "myid").write_text(f"{number}\n")
        with Path(command[-1]).open("a", encoding="utf-8") as file:
            file.write(f"initLimit=10\nsyncLimit=5\n4lw.commands.whitelist=srvr,cons\n{members or self._members}")
        tied = [sys.executable, "-I", "-S", str(Path(parent.__file__).resolve())]
        self._running[number] = ManagedProcess(home.name, [*tied, *command], home / "zookeeper.log", tied=True)

    def kill(self, number: int) -> None:
        """SIGKILL."""
        self._running.pop(number).kill()
        self._paused.discard(number)

    def pause(self, number: int) -> None:
        """SIGSTOP: its sockets stay open, and nothing responds."""
        suspend(self._running[number].pid)
        self._paused.add(number)

    def resume(self, number: int) -> None:
        """SIGCONT."""
        self._running[number].signal(signal.SIGCONT)
        self._paused.discard(number)

    def _command(self, number: int, word: bytes) -> str:
        try:
            with socket.create_connection((HOST, self._ports[number]), 2) as connection:
                connection.sendall(word)
                with connection.makefile() as response:
                    return response.read()
        except OSError:
            return ""

    def server_of(self, session_id: int) -> int | None:
        """The server that a session is connected to, if any."""
        return next((each for each in SERVERS if f"sid={session_id:#x}," in self._command(each, b"cons")), None)

    def mode(self, number: int) -> str | None:
        """`leader` or `follower`; None while the server is not part of a quorum."""
        found = re.search(r"^Mode: (\w+)", self._command(number, b"srvr"), re.MULTILINE)
        return found[1] if found else None

    def wait_ready(self) -> dict[int, str | None]:
        """Wait until all servers that are neither killed nor paused serve under one leader. Returns their modes."""
        modes: dict[int, str | None] = {}

        def ready() -> bool:
            for number, process in self._running.items():
                assert process.is_running, f"{process.name} exited:\n{process.log_tail()}"
                if number not in self._paused:
                    modes[number] = self.mode(number)
            return all(modes.values()) and list(modes.values()).count("leader") == 1

        assert wait_until(ready, CLOCK, START_TIMEOUT_MS, 200), f"no quorum: {modes}; logs in {self._folder}"
        return modes

    def leader(self) -> int:
        """The leader's number, once an election in progress has finished."""
        return next(number for number, mode in self.wait_ready().items() if mode == "leader")
