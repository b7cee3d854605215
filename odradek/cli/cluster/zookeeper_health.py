"""The state of each ZooKeeper server, for ``odradek cluster health``.

Servers are asked `srvr`, which every whitelist of four-letter commands includes. It needs no session, and so no login.
Unlike `ruok`, it tells a member of the quorum from a server that only listens.
"""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from odradek.cli.cluster.health import Finding, Severity
from odradek.client.errors import CommandError
from odradek.network.addresses import ipv4_first
from odradek.reporting.plurals import counted
from odradek.timer.executor import ThreadExecutor

_TIMEOUT_S = 5
_MAX_RESPONSE_BYTES = 4096
_SERVING = ("leader", "follower", "observer", "standalone")


@dataclass(frozen=True, slots=True)
class ServerState:
    server: str
    mode: str | None = None
    problem: str | None = None


@dataclass(frozen=True, slots=True)
class Ensemble:
    members: Sequence[tuple[str, int]]
    tls: ssl.SSLContext | None

    @classmethod
    def of(cls, connect: str | None, config_file: Path | None) -> Ensemble:
        """Find the servers and their TLS settings from a connect string or a config file. Raises `CommandError`."""
        # Without these options, the command needs neither kazoo nor the broker's configuration.
        from odradek.cli.connection.zookeeper_session import FAILURES, servers_and_tls

        try:
            return cls(*servers_and_tls(connect, config_file))
        except (*FAILURES, OSError) as error:
            raise CommandError(f"cannot check ZooKeeper: {error}") from None

    def look(self) -> list[ServerState]:
        """Asks all servers at once, so that silent ones cost one timeout together."""
        targets = self._targets()
        found = {name: ServerState(name, problem="does not respond: timed out") for name in targets}

        def ask(name: str) -> None:
            try:
                found[name] = _state(name, self._srvr(*targets[name]))
            except ssl.SSLError as error:
                found[name] = ServerState(name, problem=f"cannot be reached with TLS: {error}")
            except OSError as error:
                found[name] = ServerState(name, problem=f"does not respond: {error.strerror or error}")

        askers = ThreadExecutor("zookeeper-health", len(targets))
        for name in targets:
            askers.submit(partial(ask, name))
        askers.shutdown(2 * _TIMEOUT_S * 1000)
        return _compared(list(found.values()))

    def _targets(self) -> dict[str, tuple[str, str, int]]:
        """Gives each server's host name, address and port. A single name may stand for the whole ensemble."""
        host, port = self.members[0]
        if len(self.members) == 1 and len(addresses := _addresses(host)) > 1:
            return {_name(each, port): (host, each, port) for each in addresses}
        return {_name(host, port): (host, host, port) for host, port in self.members}

    def _srvr(self, host: str, address: str, port: int) -> str:
        with ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection((address, port), _TIMEOUT_S))
            if self.tls is not None:
                connection = stack.enter_context(self.tls.wrap_socket(connection, server_hostname=host))
            connection.sendall(b"srvr")
            return stack.enter_context(connection.makefile("rb")).read(_MAX_RESPONSE_BYTES).decode(errors="replace")


def _addresses(host: str) -> list[str]:
    """Resolve a host to its addresses of one family, because those of the other belong to the same servers."""
    try:
        found = ipv4_first(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM))
    except OSError:
        return []  # the attempt to connect reports it
    return sorted({address[0] for family, _, _, _, address in found if family == found[0][0]})


def _name(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _state(name: str, response: str) -> ServerState:
    if mode := re.search(r"^Mode: ([\w-]+)", response, re.MULTILINE):
        return ServerState(name, mode[1], None if mode[1] in _SERVING else f"is {mode[1]}, outside the quorum")
    if "not currently serving" in response:
        return ServerState(name, problem="is running, but outside the quorum")
    return ServerState(name, problem="does not report its state; check the port and zookeeper.ssl.*")


def _compared(states: list[ServerState]) -> list[ServerState]:
    """Add the problems that only a comparison of the servers shows.

    A server can report no problem, and yet belong to another ensemble than the others, or to none.
    """
    problems: dict[str | None, str] = {}
    if len(states) > 1:
        problems["standalone"] = "is standalone, outside the quorum; check the server lines of its zoo.cfg"
    if sum(each.mode == "leader" for each in states) > 1:
        problems["leader"] = "is one of several leaders"
    return [replace(each, problem=problems.get(each.mode, each.problem)) for each in states]


def zookeeper_findings(states: Sequence[ServerState]) -> list[Finding]:
    """Return a finding for each server with a problem, which is critical only if no server serves.

    A server serves only within a quorum, so one is enough to show that there is a quorum.
    """
    severity = Severity.CRITICAL if all(each.problem for each in states) else Severity.WARNING
    return [Finding(severity, f"ZooKeeper server {each.server} {each.problem}") for each in states if each.problem]


def zookeeper_summary(states: Sequence[ServerState]) -> str:
    serving = [each for each in states if not each.problem]
    leader = "".join(f", leader {each.server}" for each in serving if each.mode == "leader")
    return f"{len(serving)} of {counted(len(states), 'server')} serving{leader}"
