"""POSIX's calls on files, each of which waits for as long as a holder refuses it (see `holders`).

Files are binary, and may be renamed or deleted while they are open. A folder cannot be opened, or synced.
"""

from __future__ import annotations

import itertools
import msvcrt
import os
import shutil
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

assert sys.platform == "win32"

import pywintypes
import win32file
import winerror

from odradek.platform.errors import HeldError
from odradek.platform.windows.errors import checked
from odradek.platform.windows.holders import SHARE_ALL, is_open, patiently, refuses_rename, waiting_at_most
from odradek.platform.windows.paths import long_path

Path = str | os.PathLike[str]
Buffer = bytes | bytearray | memoryview

O_CLOEXEC = O_NOFOLLOW = O_NONBLOCK = 0
ST_RDONLY = 1

_ACCESS = {
    os.O_RDONLY: win32file.GENERIC_READ,
    os.O_WRONLY: win32file.GENERIC_WRITE | win32file.GENERIC_READ,  # `fstat` reads the attributes
    os.O_RDWR: win32file.GENERIC_WRITE | win32file.GENERIC_READ,
}
_DISPOSITIONS = {
    0: win32file.OPEN_EXISTING,
    os.O_CREAT: win32file.OPEN_ALWAYS,
    os.O_TRUNC: win32file.TRUNCATE_EXISTING,
    os.O_CREAT | os.O_TRUNC: win32file.CREATE_ALWAYS,
    os.O_CREAT | os.O_EXCL: win32file.CREATE_NEW,
}

PATHS: dict[int, str] = {}
"""The path with which each descriptor was opened last. Windows would tell it only after a hung call on that descriptor
has returned. Lock-free: each use is one operation."""
_deletions = itertools.count()
_REMOVAL_MS = 500
"""How long `unlink` waits for the holder of a file whose name is already free."""


def open(path: Path, flags: int, mode: int = 0o777) -> int:
    """Open a file so that others can still use, rename and delete it.

    `mode` has no effect: the file inherits the permissions of its folder.
    """
    name = os.fspath(path)
    access = _ACCESS[flags & (os.O_WRONLY | os.O_RDWR)]
    disposition = _DISPOSITIONS[flags & (os.O_CREAT | os.O_TRUNC | os.O_EXCL)]
    handle = patiently(partial(checked, win32file.CreateFile, name, access, SHARE_ALL, None, disposition, 0, 0), name)
    fd = msvcrt.open_osfhandle(int(handle), flags & os.O_APPEND | os.O_NOINHERIT)
    handle.Detach()
    PATHS[fd] = name
    return fd


def at(position: int) -> Any:
    """The position of a call, which unlike that of the descriptor no other thread can move."""
    place = pywintypes.OVERLAPPED()
    place.OffsetHigh, place.Offset = divmod(position, 1 << 32)
    return place


def pread(fd: int, size: int, position: int) -> bytes:
    buffer = memoryview(bytearray(size))
    return bytes(buffer[: preadv(fd, [buffer], position)])


def preadv(fd: int, buffers: Sequence[bytearray | memoryview], position: int, flags: int = 0) -> int:
    """Fills only the first buffer, since any read may be short."""
    if not len(buffers[0]):
        return 0
    handle, place = msvcrt.get_osfhandle(fd), at(position)
    try:
        checked(win32file.ReadFile, handle, buffers[0], place)
    except OSError as error:
        if error.winerror == winerror.ERROR_HANDLE_EOF:
            return 0
        raise
    return int(checked(win32file.GetOverlappedResult, handle, place, False))


def pwrite(fd: int, data: Buffer, position: int) -> int:
    return int(checked(win32file.WriteFile, msvcrt.get_osfhandle(fd), data, at(position))[1])


def ftruncate(fd: int, size: int) -> None:
    """Set a file's size without using the descriptor's position.

    The C runtime would cut the file at that position, which a `pread` of another thread moves.
    """
    cut = win32file.SetFileInformationByHandle, msvcrt.get_osfhandle(fd), win32file.FileEndOfFileInfo, size
    patiently(partial(checked, *cut), PATHS.get(fd, ""))


def truncate(path: Path, size: int) -> None:
    fd = open(path, os.O_WRONLY)
    try:
        ftruncate(fd, size)
    finally:
        os.close(fd)


def fsync(fd: int) -> None:
    """Sync a file, and reopen it if necessary, since Windows syncs only through a handle that may write."""
    try:
        checked(win32file.FlushFileBuffers, msvcrt.get_osfhandle(fd))
    except PermissionError:
        writable = open(PATHS[fd], os.O_WRONLY)
        try:
            os.fsync(writable)
        finally:
            os.close(writable)


def replace(source: Path, target: Path) -> None:
    """Rename a file over the target. It waits until nobody has the target open, not even this process."""
    names = os.fspath(source), os.fspath(target)
    patiently(partial(os.replace, *names), names[0], names)


def rename(source: Path, target: Path) -> None:
    """Rename a file or folder.

    Unlike `replace`, it is not atomic: a target that is an open file is deleted first.
    """
    old, new = os.fspath(source), os.fspath(target)

    def attempt() -> None:
        try:
            os.replace(old, new)
        except PermissionError:
            if refuses_rename(old) or not (os.path.isfile(new) and is_open(new)):
                raise
            with suppress(FileNotFoundError):
                unlink(new)
            os.replace(old, new)

    patiently(attempt, old, (old, new))


def unlink(path: Path) -> None:
    """Delete a file, and free its name at once.

    A deleted file may keep its name until its last handle is closed, so it gets another one first. A mapped file can be
    renamed but not deleted. A broker removes what is left at its start, and with its folder.
    """
    if os.path.isdir(path):
        raise IsADirectoryError(0, "Is a directory", os.fspath(path))
    aside = os.path.join(long_path(os.path.dirname(path)), f"{os.getpid()}-{next(_deletions)}.deleted")
    replace(path, aside)
    with suppress(HeldError, FileNotFoundError), waiting_at_most(_REMOVAL_MS):
        patiently(partial(os.unlink, aside), aside, [aside])


class statvfs_result(NamedTuple):
    f_blocks: int
    f_bfree: int
    f_bavail: int
    f_frsize: int = 1
    f_files: int = 0
    f_ffree: int = 0
    f_favail: int = 0
    f_flag: int = 0


def statvfs(path: Path) -> statvfs_result:
    total, _, free = shutil.disk_usage(path)
    return statvfs_result(total, free, free)
