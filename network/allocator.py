"""How the C library's allocator treats the large buffers that requests live in."""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Callable

if sys.platform != "win32":
    import resource

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_KEEP_BYTES = 64 << 20
_MAP_ABOVE_BYTES = 16 << 20
_ARENAS = 2

TRIM_CHECK_MS = 1_000
_QUIET_S = 0.1
"""CPU between two checks below which the process counts as quiet."""


def _glibc() -> ctypes.CDLL | None:
    if sys.platform == "win32":
        return None
    try:
        library = ctypes.CDLL(None)
    except OSError:
        return None
    return library if hasattr(library, "gnu_get_libc_version") else None  # musl has a mallopt that does nothing


def keep_freed_memory() -> bool:
    """Have the process keep up to 64 MB of freed memory at hand instead of returning it at once; for a daemon's start.

    A buffer of a megabyte is otherwise given back to the system when it is freed, and the next one is made of fresh
    pages that the system clears one fault at a time: two such buffers a request cost about 1.5 ms here, against
    0.3 ms when the memory stays. Returns False where the C library is not glibc; nothing is changed then.

    It also has no more than two arenas for all threads. By itself glibc makes up to eight for each core, each of which
    fills and is left full of holes, while the interpreter lock lets hardly more than one thread allocate at a time.
    """
    library = _glibc()
    if library is None:
        return False
    options = {_M_TRIM_THRESHOLD: _KEEP_BYTES, _M_MMAP_THRESHOLD: _MAP_ABOVE_BYTES, _M_ARENA_MAX: _ARENAS}
    return all(library.mallopt(option, value) for option, value in options.items())


def _cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


class QuietTrim:
    """Returns freed memory to the system when a busy process has become quiet; with glibc only.

    One request about thousands of partitions leaves megabytes of holes among what lives on, which the allocator never
    returns by itself.
    """

    def __init__(self, cpu_seconds: Callable[[], float] = _cpu_seconds) -> None:
        self._library = _glibc()
        self._cpu_seconds = cpu_seconds
        self._seen_s = 0.0
        self._was_busy = False

    def check(self) -> None:
        """Return freed memory to the system if the process was busy and is now quiet. Call it every `TRIM_CHECK_MS`."""
        if sys.platform == "win32":
            return
        used_s = self._cpu_seconds()
        is_busy = used_s - self._seen_s >= _QUIET_S
        if self._was_busy and not is_busy and self._library is not None:
            self._library.malloc_trim(ctypes.c_size_t(0))
        self._seen_s, self._was_busy = used_s, is_busy
