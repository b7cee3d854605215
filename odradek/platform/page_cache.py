"""Asks the system whether pages of a file are in memory, with calls for which Python has no function.

A read with `RWF_NOWAIT` would not do: it starts to load a missing page, and so hides the eviction from the next one.
The socket server asks too, on systems that lack such reads.
"""

from __future__ import annotations

import errno
import mmap
import subprocess
import sys
from contextlib import suppress
from ctypes import CDLL, POINTER, addressof, c_char_p, c_int, c_long, c_size_t, c_ubyte, c_uint64, get_errno, sizeof
from functools import cache
from pathlib import Path
from struct import Struct
from typing import Final

from odradek.platform.disk import watched

_TRIAL_TIMEOUT_S: Final = 30
_TRIAL: Final = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
libc.prctl(*map(ctypes.c_long, (4, 0, 0, 0, 0)))  # PR_SET_DUMPABLE: unlike RLIMIT_CORE, it holds for a piped core too
getattr(libc, sys.argv[1])(*(ctypes.c_long(int(each)) for each in sys.argv[2:]))
os.write(1, b"returned")
"""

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
    return size <= 0 or watched(_are_resident, fd, start, position + size - start)


def reports_evictions() -> bool:
    """Whether this system can tell that pages have left the cache.

    The first call in a process may wait for child processes, so a broker makes it at its start.
    """
    return any(_usable_calls())


@cache
def _usable_calls() -> tuple[bool, bool]:
    """Whether `cachestat` and `mincore` work here. A filter may refuse either, or end the process for it."""
    if not _CAN_TELL:
        return False, False
    has_cachestat = sys.platform == "linux" and is_survived("syscall", _CACHESTAT, -1, 0, 0, 0) and _has_cachestat()
    return has_cachestat, is_survived("mincore", 0, 0, 0) and _has_mincore()


def _has_cachestat() -> bool:
    checked = CDLL(None, use_errno=True)
    return checked.syscall(*map(c_long, (_CACHESTAT, -1, 0, 0, 0))) == -1 and get_errno() == errno.EBADF


def _has_mincore() -> bool:
    with mmap.mmap(-1, mmap.PAGESIZE) as page:
        address = addressof(c_ubyte.from_buffer(page))
        return not _libc.mincore(address, mmap.PAGESIZE, c_ubyte())


def _are_resident(fd: int, start: int, size: int) -> bool:
    """Whether all pages of a range of a file are in the page cache.

    `cachestat` (Linux 6.5) is cheaper than `mincore`, but may fail, and finds no pages of an overlay's files.
    """
    has_cachestat, has_mincore = _usable_calls()
    pages, counts = -(-size // mmap.PAGESIZE), _Counts()
    if has_cachestat:
        _libc.syscall(_CACHESTAT, fd, _RANGE.pack(start, size), counts, 0)
    if counts[0] == pages:
        return True
    if sys.platform == "win32" or not has_mincore:
        return not has_cachestat  # where it has no answer for a file, the records are checked again
    if (address := _libc.mmap(0, size, mmap.PROT_READ, mmap.MAP_SHARED, fd, start)) == _MAP_FAILED:
        return True
    states = bytearray(pages)
    failure = _libc.mincore(address, size, c_ubyte.from_buffer(states))
    _libc.munmap(address, size)
    return bool(failure) or 0 not in states.translate(_LOWEST_BIT)


def is_survived(function: str, *arguments: int) -> bool:
    """Whether this function of the C library returns, if only with an error. It blocks, but only under a filter.

    A filter of system calls (seccomp) may end the process for a call. A process cannot read its filter, but its
    children inherit it, so a child tries the call.
    """
    if not _may_be_filtered():
        return True
    command = [sys.executable, "-I", "-S", "-c", _TRIAL, function, *map(str, arguments)]
    with suppress(OSError, subprocess.TimeoutExpired):
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TRIAL_TIMEOUT_S, check=False
        )
        return done.stdout == b"returned"
    return False


def _may_be_filtered() -> bool:
    if sys.platform != "linux":
        return False
    try:
        lines = Path("/proc/self/status").read_bytes().splitlines()
    except OSError:
        return True
    return any(line.startswith(b"Seccomp:") and line.split()[1:] != [b"0"] for line in lines)
