"""The signal that tells kazoo's connection thread that requests are queued."""

from __future__ import annotations

import socket
import threading


class Wakeup:
    """Both ends of kazoo's socket pair, with a `send` that never blocks.

    kazoo writes one byte for each request, and only its connection thread reads them, while it is connected. A real
    socket pair is full after a few hundred writes. This one counts the bytes and holds at most one.
    """

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._lock = threading.Lock()
        self._count = 0

    def fileno(self) -> int:
        """Readable while more was sent than received."""
        return self._reader.fileno()

    def send(self, data: bytes) -> int:
        with self._lock:
            if not self._count:
                self._writer.send(b"\0")
            self._count += len(data)
        return len(data)

    def recv(self, size: int) -> bytes:
        with self._lock:
            taken = min(size, self._count)
            self._count -= taken
            if taken and not self._count:
                self._reader.recv(1)
        return bytes(taken)

    def close(self) -> None:
        with self._lock:
            self._count = 0
            self._reader.close()
            self._writer.close()
