"""A note in a log directory that can be read only once its writer has died.

The writer holds an `flock` on the note's file, and stores the file's device and inode and the kernel's boot id in it.
While the writer lives, no other file can have that identity, and nobody else can lock this one. Whoever locks a file
that names itself therefore has proof of the writer's death. A copy or a snapshot names another file.

`.lock` cannot serve for this, because a live broker releases it when the disk fails and while it stops. The note is
never synced, since it means nothing after a reboot.
"""

from __future__ import annotations

import errno
import json
import os
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from odradek.log.files.handles import unlink_if_exists
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import watched, watched_close, watched_read
from odradek.platform.files import fs, locks

NOTE_FILE = ".odradek_session"
_SIZE = 512
"""Every note is padded to this size, so that one write replaces it."""


def boot_id() -> str | None:
    """Returns what identifies this run of the kernel, also in a container. Only Linux has it."""
    if IS_WINDOWS:
        return None
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip() or None
    except OSError:
        return None


class LifeNote:
    """The open note of a log directory, whose lock it holds.

    Methods raise `OSError`, and are for one thread at a time.
    """

    def __init__(self, directory: str, flags: int = 0) -> None:
        """Open and lock the note. Raises `BlockingIOError` if somebody else has the lock."""
        self._path = os.path.join(directory, NOTE_FILE)
        self._fd = watched(fs.open, self._path, os.O_RDWR | fs.O_NOFOLLOW | flags, 0o600)
        try:
            locks.flock(self._fd, locks.LOCK_EX | locks.LOCK_NB)
            self._stat = watched(os.fstat, self._fd)
        except OSError:
            watched_close(self._fd)
            raise
        self._identity = [boot_id(), self._stat.st_dev, self._stat.st_ino]

    @classmethod
    def create(cls, directory: str) -> LifeNote:
        """Replaces any earlier note with a new file, so that no link, owner or mode is inherited."""
        unlink_if_exists(os.path.join(directory, NOTE_FILE))
        note = cls(directory, os.O_CREAT | os.O_EXCL)
        with ExitStack() as on_error:
            on_error.callback(note.remove)
            if watched(os.stat, os.path.join(directory, NOTE_FILE)).st_mode & 0o077:
                raise OSError(errno.ENOTSUP, "the file system cannot keep a file private")
            try:
                cls(directory).close()
            except BlockingIOError:
                on_error.pop_all()
                return note
            raise OSError(errno.ENOTSUP, "the file system does not enforce locks")

    def read(self) -> Any:
        """Returns the content, or None unless it was written to this very file since the machine started."""
        try:
            stored = json.loads(watched_read(fs.pread, self._fd, _SIZE, 0))
            return stored["content"] if stored["file"] == self._identity and None not in self._identity else None
        except (ValueError, KeyError, TypeError):
            return None

    def write(self, content: Any) -> None:
        text = json.dumps({"file": self._identity, "content": content})
        watched(fs.pwrite, self._fd, text.encode().ljust(_SIZE), 0)

    def close(self) -> None:
        """Releases the lock. Others take that for the death of the process that the note is about."""
        watched_close(self._fd)

    def remove(self) -> None:
        """Deletes the file, unless the next process has replaced it already, and closes it."""
        try:
            if os.path.samestat(watched(os.stat, self._path), self._stat):
                watched(fs.unlink, self._path)
        finally:
            self.close()
