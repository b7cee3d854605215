"""Waiting for the holders of files, such as a virus scanner, an editor or another thread.

A holder can refuse an open, a rename or a deletion, and any open file keeps its folder from being renamed. That says
nothing about the disk, so the call is repeated for as long as the holder stays. A broker sees a call that is slow.
"""

from __future__ import annotations

import math
import os
import shutil
import stat
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import TypeVar

assert sys.platform == "win32"

import ntsecuritycon
import win32file
import winerror

from odradek.platform.errors import HeldError
from odradek.platform.windows.errors import checked
from odradek.platform.windows.paths import LOCAL, long_path, plain_path
from odradek.timer.clock import SystemClock, pause

T = TypeVar("T")

SHARE_ALL = win32file.FILE_SHARE_READ | win32file.FILE_SHARE_WRITE | win32file.FILE_SHARE_DELETE
_CONFLICTS = (winerror.ERROR_SHARING_VIOLATION, winerror.ERROR_LOCK_VIOLATION, winerror.ERROR_USER_MAPPED_FILE)
_OF_A_HOLDER = (*_CONFLICTS, winerror.ERROR_DIR_NOT_EMPTY, winerror.ERROR_DELETE_PENDING)
_DENIED: int = winerror.ERROR_ACCESS_DENIED
"""An open target, an open file in a folder and a deleted file that is still open cause it, but so do permissions."""
_BRIEF_DOUBT_MS, _LONG_DOUBT_MS = 2_000, 120_000
_DISCARD_MS = 10_000
_MAX_PAUSE_MS = 100

_limit_ms = ContextVar("limit_ms", default=math.inf)


@contextmanager
def waiting_at_most(limit_ms: int) -> Iterator[None]:
    token = _limit_ms.set(min(limit_ms, _limit_ms.get()))
    try:
        yield
    finally:
        _limit_ms.reset(token)


def patiently(call: Callable[[], T], path: str, removed: Sequence[str] = ()) -> T:
    """Repeat a call on `path` until no holder refuses it. Raises `OSError` and `HeldError`.

    `removed` are the files and folders whose names the call takes away.
    """
    waited_ms = held_ms = 0
    while True:
        try:
            return call()
        except OSError as error:
            if error.winerror not in (*_OF_A_HOLDER, _DENIED):
                raise
            if waited_ms >= _limit_ms.get():
                raise HeldError(f"{plain_path(path)} is in use") from error
            if error.winerror in _OF_A_HOLDER or any(map(is_open, removed)):
                held_ms = waited_ms
            elif waited_ms - held_ms > _BRIEF_DOUBT_MS and waited_ms - held_ms > _doubt_ms(error, path, removed):
                raise
        waited_ms = _wait(waited_ms)


def _doubt_ms(error: OSError, path: str, removed: Sequence[str]) -> float:
    """How long a denial is put down to a holder that does not show in share modes, as a scanner's driver need not.

    That is for ever if the rights that the call needs are seen to be there, and briefly if a lasting cause is seen.
    """
    if removed:
        files = [*removed, error.filename or path]
        is_onto_a_folder = len(removed) > 1 and os.path.isdir(removed[-1])
    elif path.startswith(LOCAL):  # as in a log directory
        files, is_onto_a_folder = [path], os.path.isdir(path)
    else:
        return _BRIEF_DOUBT_MS
    if is_onto_a_folder or any(map(_is_protected, files)):
        return _BRIEF_DOUBT_MS
    # A file's own permissions cannot be told from a scanner that denies every open.
    is_unsure = not removed or any(_refusal(each, ntsecuritycon.DELETE) == _DENIED for each in files)
    return _LONG_DOUBT_MS if is_unsure else math.inf


def _is_protected(path: str) -> bool:
    """Whether the file is read-only, or this user may not write to its folder."""
    with suppress(OSError):
        if os.lstat(path).st_file_attributes & stat.FILE_ATTRIBUTE_READONLY:
            return True
    return _refusal(os.path.dirname(os.path.abspath(path)), ntsecuritycon.FILE_ADD_FILE) == _DENIED


def retry_whole(work: Callable[[], None]) -> None:
    waited_ms = 0
    while True:
        try:
            with waiting_at_most(0):
                return work()
        except HeldError:
            if waited_ms >= _limit_ms.get():
                raise
        waited_ms = _wait(waited_ms)


def _wait(waited_ms: int) -> int:
    """Pause for as long as before, within bounds. Returns the new total."""
    pause_ms = min(max(waited_ms, 1), _MAX_PAUSE_MS)
    pause(SystemClock(), pause_ms)
    return waited_ms + pause_ms


def refuses_rename(path: str) -> bool:
    return _conflicts(path, SHARE_ALL)


def remove_tree(path: str) -> None:
    patiently(lambda: shutil.rmtree(long_path(path)), path, [long_path(path)])


def discard_tree(path: str | os.PathLike[str]) -> None:
    for _ in range(_DISCARD_MS // _MAX_PAUSE_MS):
        shutil.rmtree(long_path(path), ignore_errors=True)
        if not os.path.lexists(path):
            return
        pause(SystemClock(), _MAX_PAUSE_MS)


def is_open(path: str) -> bool:
    """Whether anybody has this file open, or one in this folder."""
    with suppress(OSError), os.scandir(path) as entries:
        return any(_conflicts(each.path, 0) for each in entries)
    return _conflicts(path, 0)


def _conflicts(path: str, sharing: int) -> bool:
    """Whether a holder refuses to let the file be opened for deletion, with that share mode."""
    return _refusal(path, ntsecuritycon.DELETE, sharing, flags=0) in _CONFLICTS


def _refusal(
    path: str, access: int, sharing: int = SHARE_ALL, flags: int = win32file.FILE_FLAG_BACKUP_SEMANTICS
) -> int | None:
    """The error with which an open fails, if any. The default `flags` allow a folder."""
    try:
        checked(win32file.CreateFile, path, access, sharing, None, win32file.OPEN_EXISTING, flags, 0).Close()
    except OSError as error:
        return error.winerror
    return None
