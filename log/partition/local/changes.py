"""Tells a partition's subscribers that a read would now find something else.

Every change that a fetch can observe is followed by a call of `Changes.announce`. A subscriber watches before it reads,
so a change either shows in that read or marks it. A mark ends the watch, and only the next read renews it. A reader
that has gone therefore costs one more call, however many changes follow.
"""

from __future__ import annotations

import threading
from typing import Final, Protocol

from odradek.log.partition.local.newest import Newest

APPEND: Final = 0
"""The log has grown. Only readers of its end can see that."""
WATERMARK: Final = 1
"""The high watermark or the last stable offset has moved. That brings no records to readers of the log's end."""
ANYTHING: Final = 2


class Watcher(Protocol):
    """A subscriber to a partition's changes. Its methods are called under any locks, so they wait for nothing."""

    def mark(self) -> None:
        """Take note that the watch has ended, and that a read may now find records or an error."""

    def note(self) -> None:
        """Take note that the next response has to report other offsets. The watch goes on."""


_NOBODY: Final[dict[Watcher, None]] = {}
"""It stays empty, and stands for the watchers of a partition that has never had one, as most followers have not."""
_FIRST_WATCH: Final = threading.Lock()


class Changes:
    """The watchers of one partition. Lock-free: each is added and taken in one step, and the dicts are made once."""

    __slots__ = ("newest", "of_committed", "of_end")

    def __init__(self) -> None:
        self.of_end = _NOBODY
        """These read to the end of the log, as followers do."""
        self.of_committed = _NOBODY
        self.newest: Newest | None = None

    def watch(self, watcher: Watcher, reads_to_end: bool) -> None:
        """Subscribe a watcher to the log's end, or to its committed records. Call it before the read."""
        if self.of_end is _NOBODY:
            with _FIRST_WATCH:
                if self.of_end is _NOBODY:
                    self.of_committed = {}
                    self.of_end = {}
        (self.of_end if reads_to_end else self.of_committed)[watcher] = None

    def announce(self, change: int = ANYTHING) -> None:
        """Tell the watchers whom a change concerns. Call it after the change has been made."""
        if change == ANYTHING:
            self.newest = None
        if self.of_end:
            if change == WATERMARK:
                for watcher in list(self.of_end):
                    watcher.note()
            else:
                _mark(self.of_end)
        if change != APPEND and self.of_committed:
            _mark(self.of_committed)


def _mark(watchers: dict[Watcher, None]) -> None:
    while watchers:
        try:
            watcher, _ = watchers.popitem()
        except KeyError:  # another thread has taken the last one
            return
        watcher.mark()


UNWATCHED: Final = Changes()
"""This stands for the watchers of a log that belongs to no partition of a broker."""
