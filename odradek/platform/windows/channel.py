"""A private connection between a process and its child, which connects back and proves itself with a token.

An inherited socket fails where a firewall or a VPN has added a layer to Winsock. The token is in the child's
environment, which other users cannot read.
"""

from __future__ import annotations

import hmac
import os
import select
import socket
import sys
from contextlib import suppress
from os import urandom

assert sys.platform == "win32"

from odradek.timer.clock import UnfrozenClock

_HOST = "127.0.0.1"
_TOKEN_BYTES = 16
_TIMEOUT_S = 2.0
_MAX_CALLERS = 64
"""Of those that have yet to send a token. The oldest makes room, since the child sends its token at once."""


class Channel:
    def __init__(self) -> None:
        self._listener = socket.create_server((_HOST, 0))
        self._listener.setblocking(False)
        self._callers: list[socket.socket] = []
        self._token = urandom(_TOKEN_BYTES)
        self._ours: socket.socket | None = None
        self.name = str(self._listener.getsockname()[1])
        self.environment = {_variable(self.name): self._token.hex()}
        self.inherited: list[socket.socket] = []

    def connection(self, wait_s: float) -> socket.socket | None:
        """Accept and return the child's connection, or None if it does not come in time.

        Until this call, the child's connection waits in the listener's backlog.
        """
        clock = UnfrozenClock()
        deadline_ms = clock.monotonic_ms() + wait_s * 1000
        while self._ours is None:
            self._look()
            if self._ours is not None or (left_ms := deadline_ms - clock.monotonic_ms()) <= 0:
                break
            select.select([self._listener, *self._callers], [], [], left_ms / 1000)
        return self._ours

    def close(self) -> None:
        self._stop_listening()
        if self._ours is not None:
            self._ours.close()

    def _look(self) -> None:
        """Accept the callers and read their tokens, without waiting for any."""
        with suppress(BlockingIOError):
            for _ in range(_MAX_CALLERS):
                with suppress(ConnectionError):
                    self._callers.append(self._listener.accept()[0])
        self._callers = [each for each in self._callers if self._is_silent(each)]
        while len(self._callers) > _MAX_CALLERS:
            self._callers.pop(0).close()
        if self._ours is not None:
            self._stop_listening()

    def _is_silent(self, caller: socket.socket) -> bool:
        """A caller that is not silent is admitted or closed."""
        try:
            caller.setblocking(False)
            if hmac.compare_digest(caller.recv(_TOKEN_BYTES), self._token):
                caller.settimeout(_TIMEOUT_S)
                caller.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self._ours = caller
                return False
        except BlockingIOError:
            return True
        except OSError:
            pass
        caller.close()
        return False

    def _stop_listening(self) -> None:
        for each in (self._listener, *self._callers):
            each.close()


def open_channel(name: str) -> socket.socket:
    end = socket.create_connection((_HOST, int(name)))
    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    end.sendall(bytes.fromhex(os.environ.pop(_variable(name))))
    return end


def _variable(name: str) -> str:
    return f"ODRADEK_CHANNEL_{name}"
