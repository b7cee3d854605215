"""Advisory locks of whole files, which end with their descriptor or process.

A lock of Windows also blocks reads and writes, so it covers one byte far beyond the end of any file.
"""

from __future__ import annotations

import errno
import msvcrt
import sys
from typing import IO, Any

assert sys.platform == "win32"

import win32con
import win32file
import winerror

from odradek.platform.windows.errors import checked
from odradek.platform.windows.fs import at

LOCK_SH, LOCK_EX, LOCK_NB = 0, win32con.LOCKFILE_EXCLUSIVE_LOCK, win32con.LOCKFILE_FAIL_IMMEDIATELY
_POSITION = 1 << 62


def flock(file: int | IO[Any], operation: int) -> None:
    """Lock a file, as `fcntl.flock` does. With `LOCK_NB`, it raises `BlockingIOError` if the file is locked."""
    handle = msvcrt.get_osfhandle(file if isinstance(file, int) else file.fileno())
    try:
        checked(win32file.LockFileEx, handle, operation, 1, 0, at(_POSITION))
    except OSError as error:
        if error.winerror == winerror.ERROR_LOCK_VIOLATION:
            raise BlockingIOError(errno.EAGAIN, "the file is locked") from None
        raise


lockf = flock
