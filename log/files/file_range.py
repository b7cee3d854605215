"""Open files that are shared by reference, and ranges of them that are handed to the network.

A range keeps its file open. A segment may be truncated, renamed or deleted while a range of it is being sent: the
descriptor closes when the segment has let go of it and the last range is released, whichever comes later.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log.files.handles import pread_fully
from odradek.log.files.read_errors import read_at
from odradek.platform.disk import watched_close

Piece = tuple[memoryview, object]
"""Bytes, and an owner that stays referenced until they have been sent."""


class OpenFile:
    """An open descriptor. It closes when nobody refers to this object any more.

    The interpreter's own reference count is the count: a reference can be taken and dropped from any thread, and a
    holder that dies without releasing leaks nothing.
    """

    __slots__ = ("__weakref__", "fd")

    def __init__(self, fd: int) -> None:
        self.fd = fd

    def read_at(self, size: int, position: int, needed: int) -> bytes:
        """See `read_errors.read_at`."""
        return read_at(self.fd, size, position, needed)

    def __del__(self) -> None:
        # The module may be half torn down at interpreter exit.
        if watched_close is not None and self.fd >= 0:
            watched_close(self.fd)


class LogFileRange:
    """`size` bytes at `position` of an open log file; what `network` calls a file range.

    `fd` is usable until `release()`, and -1 afterwards. `read()` copies the bytes out, for readers that are not
    sockets; it raises `EOFError` if the file has been cut below the end of the range.
    """

    __slots__ = ("_file", "fd", "position", "size")

    def __init__(self, file: OpenFile, position: int, size: int) -> None:
        self._file: OpenFile | None = file
        self.fd = file.fd
        self.position = position
        self.size = size

    @property
    def file(self) -> OpenFile | None:
        """The open file, or None once the range is released."""
        return self._file

    def read(self) -> bytes:
        if self._file is None:
            raise ValueError("the file range has been released")
        return pread_fully(self.fd, self.size, self.position)

    def slice(self, size: int) -> LogFileRange:
        """The first `size` bytes as a range of their own, with their own release."""
        if self._file is None:
            raise ValueError("the file range has been released")
        return LogFileRange(self._file, self.position, min(size, self.size))

    def release(self) -> None:
        """Give the file back. A second call does nothing."""
        self._file = None
        self.fd = -1

    def __len__(self) -> int:
        return self.size

    def __repr__(self) -> str:
        return f"LogFileRange(fd={self.fd}, position={self.position}, size={self.size})"


class MemoryRange:
    """A range without a file: `fd` is -1, and the network layer sends its `buffers` without copying them."""

    __slots__ = ("_pieces", "size")

    fd = -1
    position = 0

    def __init__(self, pieces: Sequence[Piece]) -> None:
        self._pieces: Sequence[Piece] | None = pieces
        self.size = sum(len(view) for view, _ in pieces)

    @property
    def buffers(self) -> list[memoryview]:
        return [view for view, _ in self._between(0, self.size)]

    def read(self) -> bytes:
        return self.read_at(0, self.size)

    def read_at(self, position: int, size: int) -> bytes:
        """A copy of `size` bytes, or of fewer at the end of the range."""
        return b"".join(view for view, _ in self._between(position, position + size))

    def slice(self, size: int) -> MemoryRange:
        """The first `size` bytes as a range of their own, with their own release."""
        return MemoryRange(self._between(0, size))

    def release(self) -> None:
        """Let go of the memory. A second call does nothing."""
        self._pieces = None

    def _between(self, start: int, end: int) -> list[Piece]:
        if self._pieces is None:
            raise ValueError("the memory range has been released")
        found = []
        for view, owner in self._pieces:
            if end <= 0:
                break
            if start < len(view):
                found.append((view[max(start, 0) : end], owner))
            start -= len(view)
            end -= len(view)
        return found

    def __len__(self) -> int:
        return self.size

    def __repr__(self) -> str:
        return f"MemoryRange(size={self.size})"
