"""Files and folders.

A module that opens, renames or deletes files that others use does it through `fs`, and locks them through `locks`.
These offer the names in `windows/fs.py` and `windows/locks.py`. On Windows, a call of `fs` waits for as long as another
holder of the file refuses it, unless it is within `waiting_at_most`. On POSIX, the calls are those of `os` and `fcntl`.

Code that uses a log's files follows these rules for the sake of Windows:

- Windows refuses to rename a folder that has an open file. So responses hold bytes, indexes are not mapped, and a
  log closes its files before the rename.
- A call may wait for a holder, so make it without the log's locks. Within `waiting_at_most` it raises `HeldError`
  instead, which fails no log directory.
- `fs.replace` is atomic, and so waits for a target that is open. `fs.rename` deletes such a target first.
- A log directory's path is literal (`windows/paths.py`), which allows every topic name. Join names to it with
  `os.sep`, never with a slash.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

from odradek.platform.errors import HeldError

__all__ = [
    "OPENER", "HeldError", "discard_tree", "fs", "locks", "long_path", "plain_path", "read_bytes",
    "refuses_rename", "remove_tree", "retry_whole", "temporary_directory", "waiting_at_most",
]  # fmt: skip

if sys.platform == "win32":
    from odradek.platform.windows import fs, locks
    from odradek.platform.windows.holders import discard_tree, refuses_rename, remove_tree, retry_whole, waiting_at_most
    from odradek.platform.windows.paths import long_path, plain_path

    OPENER: Callable[[str, int], int] | None = fs.open
else:
    import fcntl as locks
    import os as fs

    OPENER: Callable[[str, int], int] | None = None
    """For the built-in `open`, so that the file may be renamed or deleted meanwhile."""

    def long_path(path: str | os.PathLike[str]) -> str:
        """The absolute path, in a form below which every name of up to 255 characters works."""
        return os.path.abspath(path)

    def plain_path(path: str) -> str:
        """A `long_path` as people write it."""
        return path

    def waiting_at_most(limit_ms: int) -> AbstractContextManager[None]:
        """Within the block, a call of this thread raises `HeldError` once it has waited so long for a holder."""
        return nullcontext()

    def retry_whole(work: Callable[[], None]) -> None:
        """If a holder refuses a call within `work`, leave `work`, and thereby its locks, to wait and then repeat it."""
        work()

    def refuses_rename(path: str) -> bool:
        """Whether a rename or deletion of the file would have to wait for a holder."""
        return False

    def remove_tree(path: str) -> None:
        """Remove a folder with all that is in it. Raises `OSError`."""
        shutil.rmtree(path)

    def discard_tree(path: str | os.PathLike[str]) -> None:
        """Remove as much of a folder as can be removed soon."""
        shutil.rmtree(path, ignore_errors=True)


def read_bytes(path: Path) -> bytes:
    """A whole file, which others may rename or delete meanwhile. Raises `OSError`."""
    if OPENER is None:
        return path.read_bytes()
    with open(path, "rb", opener=OPENER) as file:
        return file.read()


@contextmanager
def umask(mask: int) -> Iterator[None]:
    """Give the files and folders that any thread creates during the block this mask."""
    before = os.umask(mask)
    try:
        yield
    finally:
        os.umask(before)


@contextmanager
def temporary_directory(prefix: str) -> Iterator[str]:
    """A new folder for the block. What cannot be removed afterwards is left."""
    with tempfile.TemporaryDirectory(prefix=prefix, ignore_cleanup_errors=True) as path:
        try:
            yield path
        finally:
            if sys.platform == "win32":
                discard_tree(path)
