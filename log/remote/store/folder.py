"""A store in a folder that several processes share. An object is a file, and its version is a hash of its content.

The root must exist, and is never created. The first write adds `.odradek/` for locks and temporary files. A process
that has seen it takes its absence for an outage, so an empty mount point is not mistaken for an empty store.
Only the wait for a lock has a deadline: a call to a file system that hangs cannot be interrupted.
"""

from __future__ import annotations

import errno
import hashlib
import os
import threading
import zlib
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import contextmanager, suppress
from itertools import chain
from pathlib import Path

from odradek.log.directory.files import LOST_AND_FOUND
from odradek.log.files.checkpoint import fsync_directory
from odradek.log.files.handles import write_fully
from odradek.log.remote.store.interface import (
    Conflict,
    NotFound,
    Stored,
    StoreError,
    is_name,
    names_of,
    names_of_prefix,
)
from odradek.platform import IS_WINDOWS
from odradek.platform.disk import full_sync
from odradek.platform.files import OPENER, fs, locks, long_path, read_bytes
from odradek.timer.clock import Clock, pause

_OWN_FOLDER = ".odradek"
_TEMPORARY = "writing-"
_MAX_WRITERS = 4096
_LOCKS = 64
"""Keys are spread over this many lock files, so that a paused process delays only some of them."""
_LOCK_POLL_MS = 2
_RENAME_ATTEMPTS = 100
_ABSENT = (FileNotFoundError, NotADirectoryError, IsADirectoryError)


class FolderStore:
    """A `Store` whose objects are the files of a folder."""

    def __init__(self, root: str | os.PathLike[str], clock: Clock, timeout_ms: int) -> None:
        self._root = Path(long_path(root) if IS_WINDOWS else root)
        self._own = self._root / _OWN_FOLDER
        self._clock = clock
        self._timeout_ms = timeout_ms
        # lock-free: both only change from False to True
        self._is_marked = False
        self._is_writer = False
        self._last_temporary = threading.local()
        """The `number` that each thread has used last. It tries that first, because the others are probably taken."""

    def __repr__(self) -> str:
        return f"file://{self._root}"

    def get(self, key: str) -> Stored:
        path = self._path(key)
        with self._reading(key):
            data = read_bytes(path)
            # The writer may not have synced its rename yet, and a replica deletes local data on the strength of this.
            _sync_if_possible(path.parent)
        return Stored(data, _version_of(data))

    def get_range(self, key: str, start: int, length: int) -> bytes:
        path = self._path(key)
        with self._reading(key), open(path, "rb", opener=OPENER) as file:
            available = os.fstat(file.fileno()).st_size - start
            file.seek(start)
            return file.read(max(0, min(length, available)))

    def put(self, key: str, data: bytes | bytearray | memoryview) -> None:
        path = self._path(key)
        with self._writing(key):
            self._remove_abandoned()
            with self._temporary(data) as temporary, self._locked(key):
                self._rename(temporary, path)
            _sync_if_possible(path.parent)

    def add(self, key: str, data: bytes | bytearray | memoryview) -> None:
        """Write one of many new objects, which is whole or absent, but is durable only after `sync_names`.

        Nothing may refer to it until then. It takes no lock, so it is not for a key that anybody passes to `replace`.
        """
        path = self._path(key)
        with self._writing(key), self._temporary(data) as temporary:
            self._rename(temporary, path, syncs_folders=False)

    def sync_names(self, keys: Iterable[str], threads: Executor) -> None:
        """Make added objects durable, with one sync of each folder that is above any of them.

        `put` repeats the syncs of the shared folders for each object. No power cut can need that here: all names exist
        before the first sync begins, and a folder with an object below it is not removed.
        """
        above = {tuple(names[:depth]) for names in map(names_of, keys) for depth in range(len(names))}
        with self._writing("new objects"):
            list(threads.map(_sync_if_possible, [self._root.joinpath(*names) for names in above]))

    def replace(self, key: str, data: bytes, version: str | None) -> str:
        path = self._path(key)
        with self._writing(key):
            self._remove_abandoned()
            with self._temporary(data) as temporary, self._locked(key):
                try:
                    found = _version_of(read_bytes(path))
                except _ABSENT:
                    self._check_root()
                    found = None
                if found != version:
                    raise Conflict(f"{key} in {self} was changed by another write")
                self._rename(temporary, path)
            _sync_if_possible(path.parent)
        return _version_of(data)

    def delete(self, keys: Sequence[str]) -> None:
        paths = {key: self._path(key) for key in keys}
        if not paths:
            return
        with self._writing(keys[0]):
            self._remove_abandoned()
            for key, path in paths.items():
                with self._locked(key), suppress(*_ABSENT):
                    fs.unlink(path)
            for folder in {path.parent for path in paths.values()}:
                _sync_if_possible(self._remove_empty(folder))
            self._check_root()

    def keys(self, prefix: str) -> Iterator[str]:
        folder = self._root.joinpath(*names_of_prefix(prefix))
        with self._reading(prefix):
            yield from self._walk(folder, prefix)

    def folders(self, prefix: str) -> list[str]:
        folder = self._root.joinpath(*names_of_prefix(prefix))
        with self._reading(prefix):
            names = [name for name, is_folder in self._entries(folder) if is_folder]
            return [name for name in names if any(self._walk(folder / name, ""))]

    def close(self) -> None:
        """Do nothing, since nothing stays open between calls."""

    def _path(self, key: str) -> Path:
        return self._root.joinpath(*names_of(key))

    def _check_root(self) -> None:
        """Raises `StoreError` unless the store is there, so that what is missing from it is known not to exist."""
        was_marked = self._is_marked  # first, because another thread may be making the first write
        if os.path.isdir(self._own):
            self._is_marked = True
        elif not os.path.isdir(self._root):
            raise StoreError(f"the folder of {self} does not exist or is not accessible")
        elif was_marked:
            raise StoreError(f"{self} has lost its content, including {_OWN_FOLDER}; is its disk mounted?")

    @contextmanager
    def _reading(self, key: str) -> Iterator[None]:
        self._check_root()
        try:
            yield
        except _ABSENT:
            self._check_root()
            raise NotFound(f"{key} does not exist in {self}") from None
        except OSError as error:
            raise StoreError(f"cannot read {key} in {self}: {error.strerror}") from error

    @contextmanager
    def _writing(self, key: str) -> Iterator[None]:
        self._check_root()
        try:
            if not self._is_marked:
                self._own.mkdir(exist_ok=True)
                fsync_directory(self._root)
                self._is_marked = True
            self._is_writer = True
            yield
        except OSError as error:
            raise StoreError(f"cannot write {key} in {self}: {error.strerror}") from error

    def _remove_abandoned(self) -> None:
        """Delete the temporary files of killed processes, which are those that no writer has locked."""
        for name in os.listdir(self._own):
            if name.startswith(_TEMPORARY):
                with suppress(FileNotFoundError, PermissionError), _claimed(self._own / name, 0) as fd:
                    if fd is not None:
                        fs.unlink(self._own / name)

    @contextmanager
    def _temporary(self, data: bytes | bytearray | memoryview) -> Iterator[Path]:
        """A synced file with `data`, which is removed unless it has been renamed.

        Over SMB, nobody else can read it until the block has ended.
        """
        for number in chain([getattr(self._last_temporary, "number", 0)], range(_MAX_WRITERS)):
            path = self._own / f"{_TEMPORARY}{0 if IS_WINDOWS else os.getuid()}-{number}"
            with _claimed(path, os.O_CREAT) as fd:
                if fd is None:
                    continue
                self._last_temporary.number = number
                try:
                    fs.ftruncate(fd, 0)
                    write_fully(fd, memoryview(data))
                    full_sync(fd)
                    yield path
                finally:
                    if _is_named(fd, path):
                        fs.unlink(path)
                return
        raise StoreError(f"{self} has {_MAX_WRITERS} writes in progress")

    @contextmanager
    def _locked(self, key: str) -> Iterator[None]:
        path = self._own / f"lock-{zlib.crc32(key.encode()) % _LOCKS}"
        deadline = self._clock.monotonic_ms() + self._timeout_ms
        while True:
            with _claimed(path, os.O_CREAT) as fd:
                if fd is not None:
                    yield
                    return
            if self._clock.monotonic_ms() >= deadline:
                raise StoreError(f"another writer has held the lock of {key} in {self} for {self._timeout_ms} ms")
            pause(self._clock, _LOCK_POLL_MS)

    def _rename(self, temporary: Path, path: Path, *, syncs_folders: bool = True) -> None:
        """Move a temporary file to `path`, and create its folders, again if another process removes an empty one."""
        for _ in range(_RENAME_ATTEMPTS):
            with suppress(FileNotFoundError):
                folder = str(self._root)
                for name in path.parts[len(self._root.parts) : -1]:
                    parent, folder = folder, os.path.join(folder, name)
                    with suppress(FileExistsError):
                        os.mkdir(folder)
                    if syncs_folders:
                        fsync_directory(parent)  # even if the folder existed: its creator may not have got that far
                if IS_WINDOWS:
                    fs.replace(temporary, path)
                else:
                    temporary.rename(path)
                return
            self._check_root()
        raise FileNotFoundError(errno.ENOENT, "its folder keeps being removed")

    def _remove_empty(self, folder: Path) -> Path:
        """Removes a folder and its parents while they are empty. Returns the first that stays."""
        while folder != self._root:
            try:
                folder.rmdir()
            except FileNotFoundError:
                pass
            except OSError:
                break
            folder = folder.parent
        return folder

    def _entries(self, folder: Path) -> list[tuple[str, bool]]:
        """Names, and whether each is a folder. Symbolic links are not followed."""
        try:
            with os.scandir(folder) as listing:
                entries = sorted((entry.name, entry.is_dir(follow_symlinks=False)) for entry in listing)
        except _ABSENT:
            self._check_root()
            return []
        if folder == self._root:
            return [entry for entry in entries if not entry[0].startswith(".") and entry[0] != LOST_AND_FOUND]
        if not entries and self._is_writer:
            self._remove_empty(folder)  # left by a process that was killed
        return entries

    def _walk(self, folder: Path, prefix: str) -> Iterator[str]:
        for name, is_folder in self._entries(folder):
            if is_folder:
                yield from self._walk(folder / name, f"{prefix}{name}/")
            elif is_name(name):
                yield prefix + name


def _version_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _sync_if_possible(folder: Path) -> None:
    """Sync a folder, unless it has been removed since, or is on a file system that is only read."""
    try:
        fsync_directory(folder)
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.EROFS, errno.EINVAL):
            raise


def _is_named(fd: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(fd), path.stat())
    except FileNotFoundError:
        return False


@contextmanager
def _claimed(path: Path, flags: int) -> Iterator[int | None]:
    """The locked file at `path`; None if another thread or process has it, or has just renamed or removed it."""
    fd = fs.open(path, os.O_RDWR | fs.O_NOFOLLOW | flags, 0o666)
    try:
        try:
            locks.flock(fd, locks.LOCK_EX | locks.LOCK_NB)
        except (BlockingIOError, PermissionError):  # Linux reports a lock that is held over SMB as EACCES
            is_ours = False
        else:
            is_ours = _is_named(fd, path)
        yield fd if is_ours else None
    finally:
        os.close(fd)
