"""The listening sockets of a dev cluster's consoles.

They are bound here and inherited by the brokers, so no other process can take a port between its choice and its use.
"""

from __future__ import annotations

import socket
from collections.abc import Mapping

from odradek.client.errors import CommandError
from odradek.dev.cluster.brokers import HOST
from odradek.network.addresses import create_server, listen_on

FIRST_PORT = 8080


def bind_consoles(
    broker_ports: list[int], settings: Mapping[str, str], first_port: int | None = FIRST_PORT
) -> list[socket.socket]:
    """One socket per broker: on the ports from `first_port` on, and on a free port where one is taken or `first_port`
    is None. No sockets if the settings choose a port or turn the console off. Raises CommandError."""
    if "odradek.http.port" in settings or settings.get("odradek.console.access") == "off":
        return []
    host = settings.get("odradek.http.host", "").strip() or HOST
    wanted = [0 if first_port is None else first_port + number for number in range(len(broker_ports))]
    return [_bind(host, 0 if port in broker_ports else port) for port in wanted]


def _bind(host: str, port: int) -> socket.socket:
    try:
        return listen_on(host, port, create_server)
    except (OSError, UnicodeError) as error:
        if port:
            return _bind(host, 0)
        raise CommandError(f"the console cannot listen on {host}: {error}; correct odradek.http.host") from None
