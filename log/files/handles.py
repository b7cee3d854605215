"""Whole reads and writes on descriptors, changes of file names, and the limit on open files."""

from __future__ import annotations

import errno
import logging
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from odradek.log.files.read_errors import read_at
from odradek.log.files.spare_descriptors import with_spare
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched
from odradek.platform.files import fs
from odradek.platform.interning import interned, interned_directory
from odradek.platform.traced_lock import TracedLock

if sys.platform != "win32":
    import resource

logger = logging.getLogger("log.files.handles")

_DESCRIPTORS = 16_384
"""A table of this size takes about 130 KB of kernel memory."""
_WINDOWS_DESCRIPTORS = 8_192
"""The fixed limit of its C runtime."""


def pread_fully(fd: int, size: int, position: int) -> bytes:
    """Exactly `size` bytes at `position`. Raises `EOFError` if the file ends early, and what `read_at` raises."""
    data = read_at(fd, size, position)
    if len(data) < size:
        raise EOFError(f"file ended after {len(data)} of {size} bytes at position {position}")
    return data


def pwrite_fully(fd: int, data: bytes | bytearray | memoryview, position: int) -> None:
    """Write all of `data` at `position`. Raises `OSError`; then any prefix of it may have been written."""
    done = watched(fs.pwrite, fd, data, position)
    while done < len(data):
        n = watched(fs.pwrite, fd, memoryview(data)[done:], position + done)
        if n == 0:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        done += n


@contextmanager
def keeping_modified_time(path: str) -> Iterator[None]:
    """Give a file its times back after a block that adds no records, since retention and followers go by its age.

    Only the file's owner may do that, so the file of another counts as new. Raises `OSError`.
    """
    before = watched(os.stat, path)
    try:
        yield
    finally:
        with suppress(PermissionError):
            watched(partial(os.utime, ns=(before.st_atime_ns, before.st_mtime_ns)), path)


def write_fully(fd: int, data: bytes | memoryview) -> None:
    """Write all of `data` where the descriptor stands. Raises `OSError`, as `pwrite_fully`."""
    view = memoryview(data)
    while view:
        view = view[watched(os.write, fd, view) :]


def file_names(directory: str | os.PathLike[str]) -> list[str]:
    """Names of the files in a directory, without those of directories, whatever these are called. Raises OSError."""
    return watched(_file_names, directory)


def _file_names(directory: str | os.PathLike[str]) -> list[str]:
    with with_spare(lambda: os.scandir(directory)) as entries:
        return [entry.name for entry in entries if entry.is_file()]


class NamedFile:
    """A file whose path is kept as directory and name, which are shared.

    A log has half a dozen files of one directory, and most logs have files of the same names: whole paths would be some
    six hundred bytes of a partition that nobody uses.
    """

    __slots__ = ("_directory", "_name")

    @property
    def path(self) -> str:
        return f"{self._directory}{os.sep}{self._name}" if self._directory else self._name

    @path.setter
    def path(self, path: str) -> None:
        directory, _, name = path.rpartition(os.sep)
        # Without a directory, or in the root, the path is all name.
        self._name = interned(name if directory else path)
        self._directory = interned_directory(directory)

    def is_in(self, directory: str) -> bool:
        return self._directory == directory


class MovableFile(NamedFile):
    """A file that is renamed, or whose directory is, while other threads may open it."""

    __slots__ = ("_lock",)
    _lock: TracedLock

    def rename(self, path: str) -> None:
        with self._lock:
            rename_if_exists(self.path, path)
            self.path = path

    def moved(self, path: str) -> None:
        """Use the file's new `path`, after its directory has been renamed."""
        with self._lock:
            self.path = path


def unlink_if_exists(path: str) -> bool:
    """Remove the file `path`; False if there is none."""
    try:
        watched(fs.unlink, path)
    except FileNotFoundError:
        return False
    return True


def unlink_all_but(directory: str, kept: str) -> None:
    """Remove all files of a directory except the one named `kept`."""
    for name in file_names(directory):
        if name != kept:
            unlink_if_exists(os.path.join(directory, name))


def rename_if_exists(source: str, target: str) -> bool:
    """Rename `source` over `target`; False if there is no `source`."""
    try:
        watched(fs.rename, source, target)
    except FileNotFoundError:
        return False
    return True


def raise_descriptor_limit(at_most: int = 1 << 20) -> int:
    """Let this process open as many files as the system allows it to; returns the limit that now holds."""
    if IS_WINDOWS:
        return _WINDOWS_DESCRIPTORS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = at_most if hard == resource.RLIM_INFINITY else min(hard, at_most)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except (OSError, ValueError) as error:
            logger.warning("cannot raise the limit on open files from %d to %d: %s", soft, wanted, error)
            return soft
        return wanted
    return soft


def grow_descriptor_table() -> None:
    """Grow the kernel's table of file descriptors before the broker has threads. A failure only forgoes the gain.

    Linux doubles the table when it is full, and never shrinks it. In a process with several threads, each doubling
    waits for a grace period of 10 to 20 ms, and so does every thread that opens a descriptor meanwhile. The first 400
    connections would cause three.
    """
    if IS_WINDOWS:
        return
    import fcntl

    limit = raise_descriptor_limit()
    highest = (_DESCRIPTORS if limit < 0 else min(limit, _DESCRIPTORS)) - 1
    with suppress(OSError), open(os.devnull, "rb") as file:
        os.close(fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, highest))
