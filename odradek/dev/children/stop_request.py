"""Waiting a while, or until SIGTERM or SIGINT asks for the end."""

from __future__ import annotations

import selectors
import signal

from odradek.platform.processes import STOP_SIGNALS, read_signals, signal_pipe


class StopRequest:
    """Turns the stop signals into a request that the process can wait for. Create it once, on the main thread.

    From then on, they no longer end the process. The interpreter writes the signal's number into a pipe, so that a wait
    ends whatever thread the signal comes to.
    """

    def __init__(self) -> None:
        self._reader = signal_pipe()
        self.is_set = False
        self.selector = selectors.DefaultSelector()
        self.selector.register(self._reader, selectors.EVENT_READ)
        for number in STOP_SIGNALS:
            signal.signal(number, self._on_signal)

    def _on_signal(self, *_: object) -> None:
        self.is_set = True

    def wait(self, timeout_ms: float) -> list[selectors.SelectorKey]:
        """Returns after the time, at once when a stop is asked for, or when something else that was registered with
        ``selector`` is ready to be read."""
        if self.is_set:
            timeout_ms = 0
        ready = self.selector.select(timeout_ms / 1000)
        keys = [key for key, _ in ready]
        if any(key.fd == self._reader for key in keys):
            read_signals(self._reader, 4096)
        return [key for key in keys if key.fd != self._reader]
