"""A helper process, run by `python -m` with a directory: a snapshot out of files that nobody writes any more.

A process of its own beside the server, so that the server never stands still for a snapshot. What is newest in the
directory belongs to the server; the rest becomes one snapshot. Killed at any moment it leaves the state as it was.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

from odradek.controller.zk.embedded.state.machine import Limits
from odradek.controller.zk.embedded.state.sessions import Sessions
from odradek.controller.zk.embedded.storage import snapshots
from odradek.controller.zk.embedded.storage.snapshots import files
from odradek.platform import IS_WINDOWS
from odradek.platform.files import fs


def compact(directory: Path) -> None:
    """Write a snapshot of the closed logs, and delete them and the older snapshots.

    Raises StoreError and OSError.
    """
    closed = files(directory, "log")[:-1]
    if not closed:
        return
    machine = snapshots.recover(directory, Sessions(1, b""), Limits(), 0, closed)
    snapshots.write_snapshot(directory, machine)
    older = [(zxid, path) for zxid, path in files(directory, "snapshot") if zxid < machine.zxid]
    for _, path in (*older, *closed):
        with suppress(FileNotFoundError):
            fs.unlink(path)


if __name__ == "__main__":
    if not IS_WINDOWS:
        os.nice(10)
    compact(Path(sys.argv[1]))
