"""The standard streams of a command."""

from __future__ import annotations

import select
import sys
from typing import BinaryIO

__all__ = ["is_broken_pipe", "prepare_streams", "unread_bytes", "wait_for_input"]

if sys.platform == "win32":
    from odradek.platform.windows.console import is_broken_pipe, prepare_streams, wait_for_input

    def unread_bytes(pipe: BinaryIO) -> int:
        """Windows tells that only to the reader."""
        return 0

else:
    import fcntl
    import termios

    def unread_bytes(pipe: BinaryIO) -> int:
        """How many bytes lie in a pipe. Linux tells that to the writer too; other systems may say 0."""
        return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)

    def prepare_streams() -> None:
        """On Windows, make text in pipes and files UTF-8 with plain line ends."""

    def wait_for_input(source: BinaryIO, wait_s: float | None) -> bool:
        """Whether a pipe or terminal has input, or has ended, within that time."""
        return bool(select.select([source], [], [], wait_s)[0])

    def is_broken_pipe(error: OSError) -> bool:
        """Whether a write to a standard stream has failed because its reader has gone."""
        return isinstance(error, BrokenPipeError)
