"""Records that are in memory, in the form of a file range, so that readers and responses treat both alike."""

from __future__ import annotations

from collections.abc import Sequence

Piece = tuple[memoryview, object]
"""Bytes, and an owner that stays referenced until they have been sent."""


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
