"""The standard streams of a command."""

from __future__ import annotations

import select
import sys
from typing import BinaryIO

__all__ = ["COUNTS_UNREAD_BYTES", "is_broken_pipe", "prepare_streams", "unread_bytes", "wait_for_input"]

COUNTS_UNREAD_BYTES = sys.platform == "linux"
"""Whether `unread_bytes` knows of every pipe and socket. Other systems say 0 for some."""

if sys.platform == "win32":
    from odradek.platform.windows.console import is_broken_pipe, prepare_streams, wait_for_input

    def unread_bytes(pipe: BinaryIO) -> int:
        """Return 0, because Windows tells only the reader how many bytes a pipe holds."""
        return 0

else:
    import fcntl
    import os
    import stat
    import termios

    def unread_bytes(pipe: BinaryIO) -> int:
        """How many written bytes lie in a pipe or socket. For a socket, it is their memory, which is more."""
        status = os.fstat(pipe.fileno())
        is_socket = stat.S_ISSOCK(status.st_mode)
        if not COUNTS_UNREAD_BYTES:
            return 0 if is_socket else status.st_size  # on macOS, a pipe's size is its content at either end
        request = termios.TIOCOUTQ if is_socket else termios.FIONREAD
        return int.from_bytes(fcntl.ioctl(pipe, request, bytes(4)), sys.byteorder)

    def prepare_streams() -> None:
        """On Windows, make text in pipes and files UTF-8 with plain line ends."""

    def wait_for_input(source: BinaryIO, wait_s: float | None) -> bool:
        """Whether a pipe or terminal has input, or has ended, within that time."""
        return bool(select.select([source], [], [], wait_s)[0])

    def is_broken_pipe(error: OSError) -> bool:
        """Whether a write to a standard stream has failed because its reader has gone."""
        return isinstance(error, BrokenPipeError)
