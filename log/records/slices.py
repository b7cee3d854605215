"""What lets a long compiled loop share the GIL. This module must stay interpreted."""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.log.records.batch import Buffer

_INT32 = Struct(">i").unpack_from


def let_others_run() -> None:
    """Ends a slice of work. On entering a function, the interpreter runs signal handlers and serves waiting threads."""


def copy(target: bytearray | memoryview, to: int, source: Buffer, at: int, size: int) -> None:
    """Copy `size` bytes from position `at` of `source` to position `to` of `target`.

    Cython takes 50 ns for this assignment, so compiled code calls the checked `memmove` of `slices_in_c.pxd`.
    """
    target[to : to + size] = source[at : at + size]


def copy_bytes(target: bytearray | memoryview, to: int, content: bytes) -> None:
    """Copy `content` to position `to` of `target`. Compiled code makes no view of it."""
    target[to : to + len(content)] = content


def has_at(source: Buffer, at: int, content: bytes) -> bool:
    """Whether `content` lies at this position. Compiled code calls `memcmp`."""
    return source[at : at + len(content)] == content


def int32(source: Buffer, at: int) -> int:
    """A signed big-endian number. Compiled code checks its bounds once, and not for each byte."""
    number: int = _INT32(source, at)[0]
    return number


def fixed(source: Buffer, at: int, size: int) -> int:
    """A signed big-endian number of 1 to 8 bytes, which the caller has found to lie within the buffer."""
    return int.from_bytes(source[at : at + size], signed=True)


def copy_of(source: Buffer, at: int, size: int) -> bytes:
    """Return a copy of `size` bytes from position `at`. Compiled code makes it without a view in between."""
    return bytes(source[at : at + size])


def put_fixed(target: bytearray | memoryview, to: int, value: int, size: int) -> None:
    """Writes a signed big-endian number that fits in `size` bytes. Compiled code checks its bounds once."""
    target[to : to + size] = value.to_bytes(size, signed=True)


def is_writable(buffer: Buffer) -> bool:
    """Whether the buffer can be written. Compiled code asks without making a view."""
    return not memoryview(buffer).readonly


def copy_all(target: bytearray, source: Buffer) -> int:
    """Copy `source` to the start of `target`, and return its size. Compiled code makes no view of `source`."""
    memoryview(target)[: len(source)] = source
    return len(source)
