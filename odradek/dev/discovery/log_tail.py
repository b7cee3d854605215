"""Reading the end of a log file, and what is appended to it."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator
from pathlib import Path


class LogTail:
    """Returns each complete line once. A missing file has none."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._position = 0

    def last(self, count: int) -> list[str]:
        """The last `count` of the new lines."""
        return list(deque(self.new_lines(), count))

    def new_lines(self) -> Iterator[str]:
        try:
            file = self._path.open("rb")
        except FileNotFoundError:
            return
        with file:
            if self._position > os.fstat(file.fileno()).st_size:  # truncated
                self._position = 0
            file.seek(self._position)
            for line in file:
                if not line.endswith(b"\n"):
                    return
                self._position += len(line)
                yield line[:-1].decode("utf-8", "replace")
