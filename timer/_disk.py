"""Forcing a file to the disk. It is in this layer because every package that stores data needs it."""

from __future__ import annotations

import errno
import os
import sys

if sys.platform != "win32":  # the modules that use this one must be importable there
    import fcntl

_NOT_OFFERED = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)


def full_sync(fd: int) -> None:
    """`fsync`. On macOS that leaves the data in the drive's cache, so `F_FULLFSYNC` follows. Raises OSError."""
    os.fsync(fd)
    if sys.platform != "win32" and (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(fd, full)
        except OSError as error:
            if error.errno not in _NOT_OFFERED:  # as on network file systems
                raise
