"""A private connection between a process and its child, which connects back and proves itself with a token.

An inherited socket fails where a firewall or a VPN has added a layer to Winsock. The token is in the child's
environment, which other users cannot read.
"""

from __future__ import annotations

import hmac
import os
import socket
import sys
from contextlib import suppress
from os import urandom

assert sys.platform == "win32"

_HOST = "127.0.0.1"
_TOKEN_BYTES = 16
_TOKEN_S = 2.0
"""The child sends its token as soon as it has connected."""


class Channel:
    def __init__(self) -> None:
        self._listener = socket.create_server((_HOST, 0))
        self._token = urandom(_TOKEN_BYTES)
        self._ours: socket.socket | None = None
        self.name = str(self._listener.getsockname()[1])
        self.environment = {_variable(self.name): self._token.hex()}
        self.inherited: list[socket.socket] = []

    def connection(self, wait_s: float) -> socket.socket | None:
        """Until this call, the child's connection waits in the listener's backlog."""
        with suppress(TimeoutError, BlockingIOError):
            while self._ours is None:
                self._listener.settimeout(wait_s)
                self._admit(self._listener.accept()[0])
        return self._ours

    def close(self) -> None:
        self._listener.close()
        if self._ours is not None:
            self._ours.close()

    def _admit(self, caller: socket.socket) -> None:
        with suppress(OSError):
            caller.settimeout(_TOKEN_S)
            if hmac.compare_digest(caller.recv(_TOKEN_BYTES), self._token):
                caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._ours = caller
                self._listener.close()
                return
        caller.close()


def open_channel(name: str) -> socket.socket:
    end = socket.create_connection((_HOST, int(name)))
    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    end.sendall(bytes.fromhex(os.environ.pop(_variable(name))))
    return end


def _variable(name: str) -> str:
    return f"ODRADEK_CHANNEL_{name}"
