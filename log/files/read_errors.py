"""Bytes that the disk cannot read are damage of their range, and no failure of the log directory.

Readers get an `UnreadableError`, and handle it as they handle a wrong checksum. A check finds the extent with
`read_around`. The directory fails only if such errors keep spreading.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from pathlib import Path
from typing import TypeVar

from odradek.log.errors import CorruptIndexError, CorruptRecordError
from odradek.log.files.spare_descriptors import with_spare
from odradek.platform.disk import path_of, watched_read
from odradek.platform.files import fs, read_bytes

PAGE_BYTES = 4096
SPREAD_PLACES, SPREAD_MS = 10, 3_600_000
_FAILURES_PER_READ = 16  # each can take a disk seconds
# The others are those of a medium error, and of a file system's own checksums.
_CODES = {getattr(errno, name) for name in ("EIO", "ENODATA", "EILSEQ", "EBADMSG", "EUCLEAN") if hasattr(errno, name)}

T = TypeVar("T")
Read = Callable[[int, int], bytes]
"""(size, position), as `os.pread`."""


class UnreadableError(CorruptRecordError, CorruptIndexError):
    """The disk cannot read a part of a segment's file."""


def read_at(fd: int, size: int, position: int, needed: int | None = None) -> bytes:
    """As `os.pread`, but fewer than `needed` bytes (default: all) only at the end of the file.

    Raises `UnreadableError` if those cannot be read, and `OSError`. What is read ahead of them causes no error.
    """
    needed = size if needed is None else min(needed, size)
    data = _unless_unreadable(watched_read, fs.pread, fd, size, position) or b""
    while len(data) < needed:  # Linux returns what lies before an unreadable page, and fails the next read
        more = _unless_unreadable(watched_read, fs.pread, fd, needed - len(data), position + len(data))
        if more is None:
            raise UnreadableError(f"the disk cannot read {path_of(fd)} after position {position + len(data)}")
        if not more:
            break
        data += more
    return data


def read_around(read: Read, size: int, position: int, *, tries_all: bool = False) -> tuple[bytes, list[range]]:
    """The bytes, with zeros in the place of unreadable pages, and the positions of those. Raises `OSError`.

    Unless it `tries_all`, the pages after many unreadable ones count as unreadable too.
    """
    data, end = _unless_unreadable(read, size, position) or b"", position + size
    parts, unreadable, at = [data], list[range](), position + len(data)
    while at < end:
        stop = min(end, at - at % PAGE_BYTES + PAGE_BYTES)
        page = None
        if tries_all or len(unreadable) < _FAILURES_PER_READ:
            page = _unless_unreadable(read, stop - at, at)
        if page is None:
            page = bytes(stop - at)
            unreadable.append(range(at, stop))
        elif not page:
            break
        parts.append(page)
        at += len(page)
    return b"".join(parts), unreadable


def pread_around(fd: int, size: int, position: int, *, tries_all: bool = False) -> tuple[bytes, list[range]]:
    """Do `read_around` on a descriptor."""
    return read_around(partial(watched_read, fs.pread, fd), size, position, tries_all=tries_all)


def read_file(path: str | os.PathLike[str], read: Callable[[Path], bytes] = read_bytes) -> bytes | None:
    """A whole file; None if the disk cannot read it. Raises `OSError`."""
    return _unless_unreadable(with_spare, lambda: watched_read(read, Path(path)))


def _unless_unreadable(read: Callable[..., T], *arguments: object) -> T | None:
    try:
        return read(*arguments)
    except OSError as error:
        if error.errno not in _CODES:
            raise
        return None


class Spread:
    """The places where each log directory has recently become unreadable. Not thread-safe."""

    def __init__(self) -> None:
        self._found_ms: dict[str, dict[Hashable, int]] = {}

    def is_too_wide(self, log_dir: str, places: Iterable[Hashable], now_ms: int) -> bool:
        """Add places, and tell whether there have been `SPREAD_PLACES` different ones within `SPREAD_MS`."""
        known = {place: ms for place, ms in self._found_ms.get(log_dir, {}).items() if now_ms - ms < SPREAD_MS}
        self._found_ms[log_dir] = known = dict.fromkeys(places, now_ms) | known
        return len(known) >= SPREAD_PLACES
