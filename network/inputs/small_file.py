"""Files whose names come from a configuration, read whole."""

from __future__ import annotations

import os
import stat

from odradek.network.inputs.limits import LimitError, read_at_most
from odradek.platform.files import fs


def read_small(location: str, max_bytes: int) -> bytes:
    """What is in the file. The name may have come over the wire: what is no file, or a huge one, is refused before it
    takes memory or time. Raises OSError, whose `strerror` says why."""
    # Opening a pipe would wait for its writer.
    with open(fs.open(location, os.O_RDONLY | fs.O_NONBLOCK | fs.O_CLOEXEC), "rb") as file:
        if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            raise OSError(0, "it is not a regular file", location)
        try:
            return read_at_most(file, max_bytes)
        except LimitError as error:
            raise OSError(0, str(error), location) from None
