"""Sockets and event loops."""

from __future__ import annotations

import math
import selectors
import socket
import struct
import sys
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from typing import Any, Final

__all__ = [
    "REUSE_ADDRESS",
    "Selector",
    "connect",
    "limit_calls",
    "limit_silence",
    "refuse_quickly",
    "run_loop",
    "send_joined",
]

REUSE_ADDRESS: Final = int(sys.platform != "win32")
"""The value of `SO_REUSEADDR` for a listener. Windows needs no option to bind a port again, and with this one it would
take a port that is in use."""
_JOINED_BYTES: Final = 256 << 10

if sys.platform == "win32":
    from odradek.platform.windows.winsock import Selector, connect, refuse_quickly
else:
    Selector = selectors.DefaultSelector
    """For any number of sockets."""

    def refuse_quickly(sock: socket.socket, address: Any) -> None:
        """Make a connection to this machine fail at once if nobody listens. Call it before `sock` connects."""

    def connect(address: tuple[str, int], timeout_s: float) -> socket.socket:
        """Connect like `socket.create_connection`, with `refuse_quickly` applied."""
        return socket.create_connection(address, timeout_s)


def limit_silence(sock: socket.socket, seconds: int) -> None:
    """Let a TCP connection with keep-alive fail once the peer's kernel has acknowledged nothing for this long.

    A slow or paused process does not count, since its kernel responds. Only Linux also limits retransmissions.
    """
    values = {
        "TCP_KEEPALIVE" if sys.platform == "darwin" else "TCP_KEEPIDLE": 1,
        "TCP_KEEPINTVL": 1,
        "TCP_KEEPCNT": seconds - 1,
        "TCP_USER_TIMEOUT": seconds * 1000,
    }
    for name in values.keys() & vars(socket).keys():
        with suppress(OSError):  # Python names options that Wine and some sandboxes refuse
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), values[name])


def limit_calls(sock: socket.socket, seconds: float) -> None:
    """Limit the time of each call on a socket, and let the kernel keep that time where it can.

    With `settimeout`, Python polls before each call. Under the kernel's limit, a call that is late raises
    `BlockingIOError`. TLS would repeat such a call for ever.
    """
    if type(sock) is not socket.socket or sys.platform != "linux" or sys.maxsize < 2**32:
        sock.settimeout(seconds)
        return
    sock.settimeout(None)
    for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
        sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", *divmod(math.ceil(seconds * 1e6), 1_000_000)))


def send_joined(sock: socket.socket, parts: Sequence[bytes | bytearray | memoryview]) -> int:
    """Send the first bytes of several buffers in one call, in place of `sendmsg`, which Windows lacks.

    It copies little, since a full socket may take nothing.
    """
    joined = bytearray()
    for part in parts:
        joined += memoryview(part)[: _JOINED_BYTES - len(joined)]
    return sock.send(joined)


def run_loop(main: Coroutine[Any, Any, None]) -> None:
    """Run a server's coroutine, as `asyncio.run` does.

    Windows gets a selector loop, because its default one closes a listener when a client resets before the accept.
    """
    import asyncio

    if sys.platform == "win32":
        with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(Selector())) as runner:
            runner.run(main)
    else:
        asyncio.run(main)
