"""The types and errors that a client's connection shares with the TLS and SASL code that wraps its socket."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import NamedTuple, Protocol


class Session(Protocol):
    """An authentication that holds for a while only (KIP-368)."""

    def is_due(self) -> bool:
        """Whether the next request had better be preceded by another one."""
        ...

    def renew(self, sock: socket.socket) -> None:
        """Authenticate again, within the socket's time-out and while no answer is awaited. Raises OSError."""
        ...


class Secured(NamedTuple):
    """What a wrapper has made of a socket, and what has to be renewed on it."""

    socket: socket.socket
    session: Session


SocketWrapper = Callable[[socket.socket, str], socket.socket | Secured]


class ConnectionFailed(OSError):
    """The connection could not be made, was lost, or was closed by `close`."""


class AuthenticationFailed(ConnectionFailed):
    """The broker does not take our credentials, or we not its answer: trying again is of no use."""


class MechanismNotOffered(AuthenticationFailed):
    """The listener does not offer the SASL mechanism, so the credentials were not tried."""
