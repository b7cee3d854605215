"""What handlers may know of the connection that a request came on."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Any

ANONYMOUS = "User:ANONYMOUS"
UNKNOWN_SOFTWARE = "unknown"


def java_host(address: str) -> str:
    """An address as Java writes it: one of IPv6 with all of its eight numbers. The hosts of ACLs are written so."""
    number, percent, scope = address.partition("%")
    if ":" not in number:
        return address
    packed = socket.inet_pton(socket.AF_INET6, number)
    return ":".join(f"{int.from_bytes(packed[at : at + 2]):x}" for at in range(0, 16, 2)) + percent + scope


class ConnectionInfo:
    """What a handler may know of a connection.

    `id` is `localHost:localPort-remoteHost:remotePort-index`, `client_host` the client's address in the form of
    `java_host`. `principal` has the form `Type:name`. `privileged` is
    true on the listener that brokers use among themselves (the control-plane listener where there is one). The
    ApiVersions handler sets the client software's name and version. An authenticator sets `token_authenticated` for who
    came with a delegation token. `api_key` is that of the request being served, where somebody wants to know it (an
    authorizer's log); a connection starts one request at a time.

    `provisional` is set while the connection holds a place reserved for brokers without having shown that it is one.
    The handler clears it for a broker; for a client it calls it, and closes the connection if that returns False.
    """

    __slots__ = (
        "api_key",
        "client_host",
        "expired_holds_ms",
        "hung_up_ms",
        "id",
        "is_closing",
        "listener_name",
        "on_close",
        "on_hang_up",
        "opened_ns",
        "patience_ms",
        "principal",
        "privileged",
        "provisional",
        "refused_batches",
        "repeated",
        "security_protocol",
        "software_name",
        "software_version",
        "token_authenticated",
    )

    def __init__(
        self,
        id: str,
        listener_name: str = "PLAINTEXT",
        security_protocol: str = "PLAINTEXT",
        principal: str = ANONYMOUS,
        client_host: str = "127.0.0.1",
        privileged: bool = True,
    ) -> None:
        self.id = id
        self.api_key = -1
        self.listener_name = listener_name
        self.security_protocol = security_protocol
        self.principal = principal
        self.client_host = client_host
        self.privileged = privileged
        self.provisional: Callable[[], bool] | None = None
        self.on_close: Callable[[str], None] | None = None
        """Called with `id` when the connection has closed, on the processor's thread; must not block."""
        self.hung_up_ms: int | None = None
        """When the peer was seen to close or reset it, by the monotonic clock. None if the broker closed it first."""
        self.on_hang_up: dict[object, Callable[[], None]] = {}
        """By their owners, the functions that the processor calls once it has set `hung_up_ms`. They must not block.
        Lock-free: an owner adds its function and then reads `hung_up_ms`, and the processor iterates over a copy."""
        self.opened_ns = 0
        """When the connection was accepted, by the monotonic clock."""
        self.is_closing = False
        self.expired_holds_ms: tuple[int, ...] = ()
        """The broker notes here when it last held requests of this connection in vain."""
        self.refused_batches: dict[int, int] = {}
        """The broker notes here the batches of idempotent producers that no later one may overtake."""
        self.patience_ms: int | None = None
        """Set for a broker whose requests serve many partitions: how long one may wait. If a disk keeps the response,
        the connection is closed, so that the broker can go on with the partitions of the other disks."""
        self.repeated: dict[int, Any] = {}
        """By API key: what a handler keeps of this connection's last request. Its `close` is called at the end."""
        self.token_authenticated = False
        self.software_name = UNKNOWN_SOFTWARE
        self.software_version = UNKNOWN_SOFTWARE

    @property
    def client_port(self) -> str:
        """The client's port, as a number."""
        return self.id.rpartition("-")[0].rpartition(":")[2]

    def __repr__(self) -> str:
        return f"ConnectionInfo({self.id}, {self.listener_name}, {self.principal})"
