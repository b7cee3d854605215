"""Descriptors held back for storage, so that a roll or checkpoint completes when the process has run out."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TypeVar

from odradek.platform.disk import watched, watched_close
from odradek.platform.files import fs
from odradek.platform.traced_lock import TracedLock

T = TypeVar("T")

NO_DESCRIPTOR = (errno.EMFILE, errno.ENFILE)
"""Errors that say nothing about the disk."""

# One pool for the process, like the descriptor table.
_spares: list[int] = []
_lock = TracedLock()


def keep_spares(count: int) -> None:
    """Hold `count` descriptors, or as many of them as are available now."""
    with _lock, suppress(OSError):
        while len(_spares) > count:
            os.close(_spares.pop())
        while len(_spares) < count:
            _spares.append(fs.open(os.devnull, os.O_RDONLY))


def with_spare(work: Callable[[], T]) -> T:
    """Run `work`; each time it fails for lack of a descriptor, close a spare one and repeat it. Raises `OSError`."""
    try:
        return work()
    except OSError as error:
        if error.errno not in NO_DESCRIPTOR or not _spares:
            raise
    with _lock:  # or `keep_spares` would take the descriptor back
        if _spares:
            os.close(_spares.pop())
        return with_spare(work)


def open_with_spare(path: str | os.PathLike[str], flags: int) -> int:
    """`os.open` by `with_spare`."""
    return with_spare(lambda: watched(fs.open, path, flags, 0o644))


@contextmanager
def opened_with_spare(path: str | os.PathLike[str], flags: int) -> Iterator[int]:
    """A descriptor by `open_with_spare`, for the block."""
    fd = open_with_spare(path, flags)
    try:
        yield fd
    finally:
        watched_close(fd)
