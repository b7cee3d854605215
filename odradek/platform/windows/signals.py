"""Waiting for a signal. Windows can wake a waiting thread only through a socket, not through a pipe."""

from __future__ import annotations

import signal
import socket
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

assert sys.platform == "win32"

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGBREAK)

_readers: dict[int, socket.socket] = {}


def signal_pipe() -> int:
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    signal.set_wakeup_fd(writer.detach(), warn_on_full_buffer=False)
    _readers[reader.fileno()] = reader
    return reader.fileno()


def read_signals(reader: int, count: int) -> bytes:
    return _readers[reader].recv(count)


def on_stop_signal(loop: AbstractEventLoop, callback: Callable[[], object]) -> None:
    def on_signal() -> None:
        if read_signals(reader, 1)[0] in STOP_SIGNALS:
            callback()

    loop.add_reader(reader := signal_pipe(), on_signal)
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
