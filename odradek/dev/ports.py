"""Free ports for the servers of a local cluster, and whether a server listens."""

from __future__ import annotations

import socket

from odradek.client.errors import CommandError
from odradek.network.addresses import check_wildcard
from odradek.platform.chance import SystemChance
from odradek.platform.sockets import REUSE_ADDRESS, connect
from odradek.reporting.plurals import counted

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
