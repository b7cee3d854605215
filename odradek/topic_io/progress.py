"""Shows how far a long read or write has come, on a terminal and in a notebook."""

from __future__ import annotations

import sys

from odradek.timer.clock import Clock

_QUIET_MS, _INTERVAL_MS = 1_000, 200
_NOTEBOOKS = ("ipykernel", "marimo")
_BAR = 20


class Progress:
    """A line on standard error that appears after a second and is erased by `close`.

    With `is_wanted=None`, it appears only for a person. It needs no thread and no widget, so every notebook shows it.
    """

    def __init__(self, what: str, clock: Clock, is_wanted: bool | None = None) -> None:
        if is_wanted is None:
            is_wanted = type(sys.stderr).__module__.startswith(_NOTEBOOKS) or bool(sys.stderr and sys.stderr.isatty())
        self._what, self._clock, self._is_wanted = what[:32], clock, is_wanted
        self._due_ms, self._width = clock.monotonic_ms() + _QUIET_MS, 0

    def show(self, records: int, fraction: float | None = None) -> None:
        """Show the number of records so far, and the fraction of the work if it is known."""
        if self._is_wanted and (now := self._clock.monotonic_ms()) >= self._due_ms:
            self._due_ms = now + _INTERVAL_MS
            bar = "" if fraction is None else f" [{'#' * int(fraction * _BAR):{_BAR}}] {fraction:.0%}"
            self._write(f"{self._what}{bar} records: {records:,}")

    def close(self) -> None:
        if self._width:
            self._write("", end="\r")

    def _write(self, line: str, end: str = "") -> None:
        print(f"\r{line:{self._width}}", end=end, file=sys.stderr, flush=True)
        self._width = len(line)
