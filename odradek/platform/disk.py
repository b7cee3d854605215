"""System calls on files: forcing one to the disk, and noting the calls in progress, so that one that hangs is found.

It imports nothing of `log`, so that `network` and `controller` may use it.
"""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from odradek.platform.files import fs

if sys.platform != "win32":
    import fcntl

_NOT_OFFERED = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)
_PATH_BYTES = 1024
_SCRATCH = memoryview(bytearray(256 << 10))
"""Lock-free: nobody looks at what is read into it."""

T = TypeVar("T")

CALLS: dict[object, tuple[object, Any, int, bool]] = {}
"""The function, file and thread of each watched call of this process, and whether the call reads a file's content.
Lock-free: each is stored and deleted once."""
AWAITED: set[int] = set()
"""The threads whose calls a client or a follower waits for. Lock-free: each adds and discards itself."""

Block = Callable[[Collection[int | None]], None]
"""Takes the threads of an event loop or handler pool that are stuck now, and keeps further requests away from the
log directory that they wait for. That lasts until the next check."""


@contextmanager
def awaited() -> Iterator[None]:
    """Mark the calling thread as working for a client or a follower within the block.

    A call that such a thread waits for can stall a log directory.
    """
    if (me := threading.get_ident()) in AWAITED:
        yield
        return
    AWAITED.add(me)
    try:
        yield
    finally:
        AWAITED.discard(me)


def watched(function: Callable[..., T], *arguments: Any) -> T:
    """Call `function` as one of `CALLS` that is no read. The first argument is a path or a descriptor."""
    key = object()
    CALLS[key] = function, arguments[0], threading.get_ident(), False
    try:
        return function(*arguments)
    finally:
        del CALLS[key]


def watched_read(function: Callable[..., T], *arguments: Any) -> T:
    """As `watched`, for a call that reads or sends the content of a file. Followers avoid a disk on which one hangs."""
    key = object()
    CALLS[key] = function, arguments[0], threading.get_ident(), True
    try:
        return function(*arguments)
    finally:
        del CALLS[key]


def watched_close(fd: int) -> None:
    """A descriptor loses its name when its `close` begins."""

    def close(_: str) -> None:
        os.close(fd)

    watched(close, path_of(fd))


def read_through(fd: int, position: int, size: int) -> None:
    """Pull a range of a file into the page cache. Raises OSError."""
    end = position + size
    while position < end and (count := watched_read(fs.preadv, fd, [_SCRATCH[: end - position]], position)):
        position += count


def path_of(file: Any) -> str:
    """The absolute path of a path or descriptor, without asking its disk. Empty if the system does not tell."""
    if not isinstance(file, int):
        return os.path.abspath(os.fsdecode(file))
    if sys.platform != "win32":
        try:
            if (get_path := getattr(fcntl, "F_GETPATH", None)) is not None:
                return os.fsdecode(fcntl.fcntl(file, get_path, bytes(_PATH_BYTES)).partition(b"\0")[0])
            return os.readlink(f"/proc/self/fd/{file}")
        except OSError:
            return ""
    return fs.PATHS.get(file, "")


def full_sync(fd: int) -> None:
    """Force a file to the disk. Raises OSError.

    On macOS, `fsync` leaves the data in the drive's cache, so `F_FULLFSYNC` follows it.
    """
    watched(fs.fsync, fd)
    if sys.platform != "win32" and (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            watched(fcntl.fcntl, fd, full)
        except OSError as error:
            if error.errno not in _NOT_OFFERED:  # as on network file systems
                raise


def sync_content(fd: int) -> None:
    """Force a file's content to the disk. Raises OSError.

    Unlike `full_sync`, it leaves out the file's times, for which ext4 and XFS would flush the drive again.
    """
    if sys.platform == "linux":
        watched(os.fdatasync, fd)
    else:
        full_sync(fd)
