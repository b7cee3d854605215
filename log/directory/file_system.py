"""What a broker asks of a file system as a whole, beyond `statvfs`."""

from __future__ import annotations

import mmap
import os
import re
import socket
from contextlib import suppress
from ctypes import CDLL
from functools import cache
from pathlib import Path
from typing import Final

from odradek.log.directory.life_note import boot_id
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched, watched_close
from odradek.platform.files import fs

_KEPT_BLOCKS, _KEPT_PART = 4_096, 50
"""ext4 keeps this many blocks even from root, but at most this part of all."""
_HOSTS_USERS: Final = ["0", "0", "4294967295"]
"""The map of user ids outside a user namespace."""


@cache
def _kernel() -> str:
    """Identify the running kernel by its boot id, or else by the host name.

    Containers on one host have different host names, but share the boot id and the device numbers.
    """
    return boot_id() or socket.gethostname()


def file_system_name(device: int) -> str:
    """Return a name for the device's file system that is the same for all brokers that use it."""
    return f"{_kernel()}/{device}"


def sync_file_system(path: str) -> None:
    """Write out what any process has left in the page cache. A failure is left for the syncs of the logs to find."""
    if IS_WINDOWS:  # it has no such call for an ordinary user
        return
    if (syncfs := getattr(CDLL(None), "syncfs", None)) is None:
        os.sync()
        return
    with suppress(OSError):
        fd = watched(fs.open, path, os.O_RDONLY)
        try:
            syncfs(fd)  # not watched: it also waits for the data of other programs
        finally:
            watched_close(fd)


def release_blocks(fd: int, positions: range) -> None:
    """Give the whole pages in a part of a file back to its file system, if that can take them. They read as zeros."""
    start = positions.start + -positions.start % mmap.PAGESIZE
    size = positions.stop - positions.stop % mmap.PAGESIZE - start
    if size > 0 and (advice := getattr(mmap, "MADV_REMOVE", None)) is not None:  # only Linux has it
        with suppress(OSError), mmap.mmap(fd, size, offset=start) as mapping:
            mapping.madvise(advice)


def may_use_reserved_blocks(path: str) -> bool:
    """Whether this process runs as the user for whom ext4 reserves blocks, who is root by default.

    Other file systems also report more free than available blocks, but nobody can write those. An overlay, as in a
    container, hides its upper layer. That is taken for ext4 if it counts inodes, which btrfs does not.
    """
    with suppress(OSError, ValueError):
        if IS_WINDOWS or Path("/proc/self/uid_map").read_text().split() != _HOSTS_USERS:
            return False
        device = watched(os.stat, path).st_dev
        for line in Path("/proc/self/mountinfo").read_text(errors="replace").splitlines():
            if line.split(" ")[2] == f"{os.major(device)}:{os.minor(device)}":
                kind, _, options = line.partition(" - ")[2].split(" ", 2)
                owner = int(found[1]) if (found := re.search(r"(?:^|,)resuid=(\d+)", options)) else 0
                is_ext = kind.startswith("ext") or (kind == "overlay" and watched(fs.statvfs, path).f_files > 0)
                return is_ext and os.geteuid() == owner
    return False


def writable_bytes(found: fs.statvfs_result, *, uses_reserved_blocks: bool) -> int:
    blocks = found.f_bavail
    if uses_reserved_blocks:
        blocks = max(blocks, found.f_bfree - min(_KEPT_BLOCKS, found.f_blocks // _KEPT_PART))
    return blocks * found.f_frsize
