"""The signals that end a command that reads or writes records."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator
from typing import Any

_SIGNALS = [getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK") if hasattr(signal, name)]


class Interrupts:
    """Turns SIGINT, SIGTERM and SIGHUP into KeyboardInterrupt while they are `caught`, unless they are `deferred`."""

    def __init__(self) -> None:
        self.number: int | None = None
        """The first signal received."""
        self._is_deferred = False

    @contextlib.contextmanager
    def caught(self) -> Iterator[None]:
        """Handle the signals that are not ignored. Only the main thread can."""
        is_main = threading.current_thread() is threading.main_thread()
        handled = [each for each in _SIGNALS if is_main and signal.getsignal(each) is not signal.SIG_IGN]
        before = {each: signal.signal(each, self._on_signal) for each in handled}
        try:
            yield
        finally:
            for each, handler in before.items():
                signal.signal(each, handler)

    @contextlib.contextmanager
    def deferred(self) -> Iterator[None]:
        """Let the first signal within the block only set `number`. A second one still raises."""
        self._is_deferred = True
        try:
            yield
        finally:
            self._is_deferred = False

    @contextlib.contextmanager
    def postponed(self) -> Iterator[None]:
        """Defer a first signal like `deferred`, but raise it at the end of the block."""
        before = self.number
        with self.deferred():
            yield
        if self.number != before:
            raise KeyboardInterrupt

    def _on_signal(self, number: int, _: Any) -> None:
        is_first = self.number is None
        self.number = self.number or number
        if not (is_first and self._is_deferred):
            raise KeyboardInterrupt
