"""The standard streams on Windows, where `select` takes only sockets and text has a legacy code page."""

from __future__ import annotations

import errno
import io
import msvcrt
import sys
from typing import BinaryIO

assert sys.platform == "win32"

import win32pipe

from odradek.platform.windows.errors import checked
from odradek.timer.clock import SystemClock, pause

_LOOK_MS = 5


def prepare_streams() -> None:
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not _is_console(stream.buffer):
            stream.reconfigure(encoding="utf-8", errors=stream.errors, newline=None if stream is sys.stdin else "\n")


def _is_console(stream: object) -> bool:
    """Whether a stream is the console. `isatty` cannot tell, since it holds for NUL too."""
    return type(getattr(stream, "raw", stream)).__name__ == "_WindowsConsoleIO"


def wait_for_input(source: BinaryIO, wait_s: float | None) -> bool:
    clock = SystemClock()
    began_ms = clock.monotonic_ms()
    while not _has_input(source):
        if wait_s is not None and clock.monotonic_ms() - began_ms >= wait_s * 1000:
            return False
        pause(clock, _LOOK_MS)
    return True


def _has_input(source: BinaryIO) -> bool:
    """Whether there is input to read.

    A console has input from the first key of a line on; the read then waits for the rest.
    """
    if _is_console(source):
        return bool(msvcrt.kbhit())
    try:
        return bool(checked(win32pipe.PeekNamedPipe, msvcrt.get_osfhandle(source.fileno()), 0)[1])
    except OSError:  # the pipe has ended, or it is a device such as NUL: the read tells
        return True


def is_broken_pipe(error: OSError) -> bool:
    """The C runtime reports a write to a pipe without a reader as an invalid argument."""
    is_of_a_write = error.filename is None and error.winerror is None
    return isinstance(error, BrokenPipeError) or (error.errno == errno.EINVAL and is_of_a_write)
