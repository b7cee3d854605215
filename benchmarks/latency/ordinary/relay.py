"""A loopback relay that stands for the distance between two machines."""

from __future__ import annotations

import contextlib
import queue
import socket
import threading
import time

from tests.support.proxy import Proxy


class Relay(Proxy):
    """Delays each direction by `delay_s`. It reads on meanwhile, so a message in several pieces is delayed once."""

    def __init__(self, target: str, delay_s: float) -> None:
        self.carried_bytes = 0
        self._delay_s = delay_s
        self._pieces: queue.SimpleQueue[tuple[float, bytes, socket.socket] | None] = queue.SimpleQueue()
        super().__init__(target)
        threading.Thread(target=self._deliver, daemon=True).start()

    def close(self) -> None:
        super().close()
        self._pieces.put(None)

    def _forward(self, data: bytes, source: socket.socket, sink: socket.socket) -> None:
        self._pieces.put((time.monotonic() + self._delay_s, data, sink))

    def _deliver(self) -> None:
        while piece := self._pieces.get():
            due, data, sink = piece
            if (wait_s := due - time.monotonic()) > 0:
                time.sleep(wait_s)
            with contextlib.suppress(OSError):  # the connection has ended
                sink.sendall(data)
                self.carried_bytes += len(data)
