"""Grows the kernel's table of file descriptors before the broker has threads.

Linux doubles the table when it is full. In a process with several threads, each doubling waits for a grace period of
10 to 20 ms, and so does every thread that opens a descriptor meanwhile. The first 400 connections would cause three.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress

from odradek.log.files.handles import raise_descriptor_limit

_DESCRIPTORS = 16_384
"""A table of this size takes about 130 KB of kernel memory."""


def grow_descriptor_table() -> None:
    """Opens and closes a high descriptor; the table never shrinks. A failure only forgoes the gain."""
    limit = raise_descriptor_limit()
    highest = (_DESCRIPTORS if limit < 0 else min(limit, _DESCRIPTORS)) - 1
    with suppress(OSError), open(os.devnull, "rb") as file:
        os.close(fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, highest))
