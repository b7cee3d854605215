"""The addresses of a host name, and listening on them. IPv4 comes first, as on the JVM, in any resolver's order."""

from __future__ import annotations

import errno
import socket
import sys
from collections.abc import Callable, Iterable
from typing import Any

from odradek.platform.sockets import REUSE_ADDRESS

AddressInfo = tuple[socket.AddressFamily, socket.SocketKind, int, str, Any]


class ForbiddenPortError(PermissionError):
    """The process may not bind a listener's port, usually because that is a privileged one."""


def ipv4_first(found: Iterable[AddressInfo]) -> list[AddressInfo]:
    """The results of `getaddrinfo` in the order in which to try them."""
    return sorted(found, key=lambda info: info[0] != socket.AF_INET)


def listen_on(host: str, port: int, listen: Callable[[socket.AddressFamily, Any], socket.socket]) -> socket.socket:
    """`listen(family, address)` on the first address of `host` that this machine has. Raises `OSError`.

    A port that is in use is an error: on the next address, two servers would share one name and port.
    """
    *preferred, last = ipv4_first(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
    for family, _, _, _, address in preferred:
        try:
            return listen(family, address)
        except OSError as error:
            if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                raise
    return listen(last[0], last[4])


def create_server(family: socket.AddressFamily, address: Any, backlog: int | None = None) -> socket.socket:
    """`socket.create_server` after `check_wildcard`."""
    check_wildcard(address[1], family)
    return socket.create_server(address, family=family, backlog=backlog)


def check_wildcard(port: int, family: socket.AddressFamily) -> None:
    """Raises `OSError` if another program has the port on every address.

    Linux then refuses the port on each address. The BSDs and macOS allow it with `SO_REUSEADDR`, and give that
    program's connections to the newcomer. The probe never listens.
    """
    if not port or sys.platform == "linux":
        return
    try:
        with socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, REUSE_ADDRESS)
            probe.bind(("", port))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise OSError(error.errno, f"{error.strerror}: port {port} is held on the wildcard address") from None
