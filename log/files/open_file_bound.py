"""The bound on the files that logs keep open, so that the limit on descriptors is no limit on partitions.

Every segment and index is opened when it is first used and can be closed at any time, written to or not: a write stays
in the page cache, and an fsync through a later descriptor covers it.
"""

from __future__ import annotations

import sys
from collections import OrderedDict
from collections.abc import Callable
from threading import Lock
from typing import Protocol, TypeVar
from weakref import WeakSet

from odradek.log.files.handles import NamedFile
from odradek.log.files.spare_descriptors import NO_DESCRIPTOR, with_spare
from odradek.platform.disk import watched
from odradek.platform.files import fs

T = TypeVar("T")

DEFAULT_OPEN_FILES = 4096
"""For logs outside of a broker, which asks `open_files_for`."""
MAX_OPEN_FILES = 60_000
"""Indexes are mapped, and Linux gives a process 65,530 mappings by default."""


def open_files_for(descriptors: int) -> int:
    """How many files logs may keep open in a process that may have so many descriptors (negative: any number).

    A mapped index takes two, so at least a third of them are left; `OpenFileBound.fit_into` frees more.
    """
    return MAX_OPEN_FILES if descriptors < 0 else max(1, min(descriptors // 3, MAX_OPEN_FILES))


class Closable(Protocol):
    """What the bound may close when another file needs the place."""

    def close_idle(self) -> bool:
        """Close if nobody is using it right now; False if it is in use. Never blocks."""
        ...


class OpenFileBound:
    """Keeps at most `limit` files open, for all logs of a broker. Thread-safe.

    The one that was opened first is closed first. Uses are not noted: that would cost every append a lock, to save a
    busy file one `open` in `limit`.
    """

    def __init__(self, limit: int) -> None:
        if limit < 1:
            raise ValueError("the limit on open files must be at least 1")
        self.limit = limit
        self.in_flight: WeakSet[object] = WeakSet()
        """Files that logs have let go of but that are still open, because a fetch response has yet to send them."""
        self._descriptors = sys.maxsize
        self._lock = Lock()
        self._open: OrderedDict[Closable, None] = OrderedDict()

    def add(self, file: Closable) -> None:
        """Count a file that has just been opened, and close others if the limit is exceeded."""
        with self._lock:
            self._open[file] = None
            self._open.move_to_end(file)
        self._close_excess(but=file)

    def fit_into(self, descriptors: int) -> None:
        """From now on use at most so many descriptors, counting two for each open file and one for each in flight."""
        self._descriptors = descriptors
        self._close_excess(but=None)

    @property
    def share_in_flight(self) -> float:
        """The fraction of the logs' descriptors that unsent responses hold."""
        return len(self.in_flight) / self._descriptors

    def _close_excess(self, but: object) -> None:
        allowed = max(1, min(self.limit, (self._descriptors - len(self.in_flight)) // 2))
        for _ in range(len(self._open) - allowed):
            self.close_oldest(but)

    def close_oldest(self, but: object) -> None:
        """Close one file other than `but`; one that is in use goes to the end of the line instead."""
        with self._lock:
            oldest = next((each for each in self._open if each is not but), None)
            if oldest is None:
                return
            del self._open[oldest]
        # Outside of the lock: closing takes the file's own lock, whose holder may be in add() or forget().
        if not oldest.close_idle():
            with self._lock:
                self._open[oldest] = None

    def close_within(self, directory: str) -> None:
        """Close the files of a directory, including those of deleted segments. One that is in use stays open."""
        with self._lock:
            found = [each for each in self._open if isinstance(each, NamedFile) and each.is_in(directory)]
        for file in found:
            self.forget(file)  # first, or one that is opened again meanwhile would be forgotten
            if not file.close_idle():
                self.add(file)

    def forget(self, file: Closable) -> None:
        """Stop counting a file that has been closed."""
        with self._lock:
            self._open.pop(file, None)

    def __len__(self) -> int:
        return len(self._open)


def open_within(bound: OpenFileBound | None, file: object, path: str, flags: int) -> int:
    """A descriptor for `file`, by `with_descriptor`."""
    return with_descriptor(bound, file, lambda: watched(fs.open, path, flags, 0o644))


def with_descriptor(bound: OpenFileBound | None, file: object, work: Callable[[], T]) -> T:
    """Do what needs a new descriptor for `file`; if none is left, close other files, then spare descriptors.

    Raises OSError.
    """
    if bound is not None:
        for _ in range(len(bound)):
            try:
                return work()
            except OSError as error:
                if error.errno not in NO_DESCRIPTOR:
                    raise
            bound.close_oldest(but=file)
    return with_spare(work)
