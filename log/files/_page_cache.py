"""Asks the system whether pages of a file are in memory, with calls for which Python has no function.

A read with `RWF_NOWAIT` would not do: it starts to load a missing page, and so hides the eviction from the next one.
"""

from __future__ import annotations

import mmap
import sys
from ctypes import CDLL, POINTER, c_char_p, c_int, c_long, c_size_t, c_ubyte, c_uint64, sizeof
from struct import Struct
from typing import Final

from odradek.log._disk import watched

_LOWEST_BIT: Final = b"\0\1" * 128
_MAP_FAILED: Final = -1
_CACHESTAT: Final = 451
_RANGE: Final = Struct("=QQ")
_Counts: Final = c_uint64 * 5
_CAN_TELL: Final = sys.platform != "win32" and sizeof(c_long) == 8  # or `off_t` may be another type

if _CAN_TELL:
    _libc = CDLL(None)
    _libc.mmap.argtypes, _libc.mmap.restype = (c_long, c_size_t, c_int, c_int, c_int, c_long), c_long
    _libc.mincore.argtypes = c_long, c_size_t, POINTER(c_ubyte)
    _libc.munmap.argtypes = c_long, c_size_t
    if sys.platform == "linux":
        _libc.syscall.argtypes = c_long, c_long, c_char_p, _Counts, c_long


def is_cached(fd: int, position: int, size: int) -> bool:
    """Whether every page of the range is in the page cache, or the system cannot tell."""
    start = position - position % mmap.PAGESIZE
    return size <= 0 or not _CAN_TELL or watched(_are_resident, fd, start, position + size - start)


def _are_resident(fd: int, start: int, size: int) -> bool:
    """`cachestat` (Linux 6.5) is cheaper than `mincore`, but may fail, and finds no pages of an overlay's files."""
    pages, counts = -(-size // mmap.PAGESIZE), _Counts()
    if sys.platform == "linux":
        _libc.syscall(_CACHESTAT, fd, _RANGE.pack(start, size), counts, 0)
    if counts[0] == pages:
        return True
    if (address := _libc.mmap(0, size, mmap.PROT_READ, mmap.MAP_SHARED, fd, start)) == _MAP_FAILED:
        return True
    states = bytearray(pages)
    failure = _libc.mincore(address, size, c_ubyte.from_buffer(states))
    _libc.munmap(address, size)
    return bool(failure) or 0 not in states.translate(_LOWEST_BIT)
