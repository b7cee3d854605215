"""What tests ask of the operating system, on Linux and on macOS."""

import fcntl
import os
import sys
from pathlib import Path

import pytest

_MAX_PATH = 1024


def linux_only(reason):
    return pytest.mark.skipif(sys.platform != "linux", reason=f"Linux only: {reason}")


NEEDS_CONVERSION_PROCESS = linux_only("brokers start the conversion process only there; it needs files in memory")


def path_of(fd):
    """The path of an open file."""
    if hasattr(fcntl, "F_GETPATH"):
        return Path(os.fsdecode(fcntl.fcntl(fd, fcntl.F_GETPATH, bytes(_MAX_PATH)).rstrip(b"\0")))
    return Path(f"/proc/self/fd/{fd}").readlink()
