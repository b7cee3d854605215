"""Lets the reader of a pipe confirm to its writer that it has finished with what it has read. Only Linux can.

The reader counts rounds, and ends one whenever it has finished with everything. It locks the pipe from the number of
the current round on, as if that were a position in a file. The writer can see this lock; no other program notices it.
"""

from __future__ import annotations

import contextlib
import struct
import sys
from typing import BinaryIO

_FLOCK = struct.Struct("hhqqi0q")  # type, whence, start, length, process

if sys.platform == "linux":
    import fcntl

    def begin_round(pipe: BinaryIO, number: int) -> None:
        """As the reader, begin a round. Round 0 comes before the first read."""
        with contextlib.suppress(OSError):  # a sandbox may have no locks on pipes
            if number == 0:
                fcntl.lockf(pipe, fcntl.LOCK_SH | fcntl.LOCK_NB)
            else:
                fcntl.lockf(pipe, fcntl.LOCK_UN, number)

    def current_round(pipe: BinaryIO) -> int | None:
        """As the writer, return the reader's round; None if it counts none, or has exited."""
        try:
            found = fcntl.fcntl(pipe, fcntl.F_GETLK, _FLOCK.pack(fcntl.F_WRLCK, 0, 0, 0, 0))
        except OSError:
            return None
        kind, _, start, _, _ = _FLOCK.unpack(found)
        return None if kind == fcntl.F_UNLCK else int(start)

else:

    def begin_round(pipe: BinaryIO, number: int) -> None:
        """Do nothing, since a pipe has no locks here."""

    def current_round(pipe: BinaryIO) -> int | None:
        """Return None, since a pipe has no locks here."""
        return None
