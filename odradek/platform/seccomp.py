"""Finds out whether a filter of system calls (seccomp) would end this process for a call.

A process cannot read its filter or survive such a call, but its children inherit the filter. So a child tries it.
"""

from __future__ import annotations

import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

_TIMEOUT_S: Final = 30
_TRIAL: Final = """
import ctypes, os, sys
libc = ctypes.CDLL(None)
libc.prctl(*map(ctypes.c_long, (4, 0, 0, 0, 0)))  # PR_SET_DUMPABLE: unlike RLIMIT_CORE, it holds for a piped core too
getattr(libc, sys.argv[1])(*(ctypes.c_long(int(each)) for each in sys.argv[2:]))
os.write(1, b"returned")
"""


def is_survived(function: str, *arguments: int) -> bool:
    """Whether this function of the C library returns, if only with an error. It blocks, but only under a filter."""
    if not _may_be_filtered():
        return True
    command = [sys.executable, "-I", "-S", "-c", _TRIAL, function, *map(str, arguments)]
    with suppress(OSError, subprocess.TimeoutExpired):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_TIMEOUT_S, check=False)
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
