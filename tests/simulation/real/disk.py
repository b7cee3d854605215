"""What a disk may do to files: they are real ones, and this keeps book of what of them has been synced."""

from __future__ import annotations

import errno
import os
import shutil
import sys
from collections.abc import Callable
from functools import lru_cache, partial
from pathlib import Path
from random import Random
from typing import Any

from odradek.log.journal import writer
from odradek.log.partition.local import read_checks
from tests.simulation.real.files import Directory, File, Node
from tests.support.platforms import path_of

_REAL_OPEN, _REAL_WRITE, _REAL_PWRITE = os.open, os.write, os.pwrite
_REAL_TRUNCATE, _REAL_FTRUNCATE = os.truncate, os.ftruncate
_REAL_RENAME, _REAL_UNLINK, _REAL_RMDIR, _REAL_MKDIR = os.rename, os.unlink, os.rmdir, os.mkdir

_CALLS = (
    "fsync", "fdatasync", "ftruncate", "truncate", "pwrite", "write",
    "open", "rename", "replace", "unlink", "remove", "rmdir", "mkdir",
)  # fmt: skip


@lru_cache(maxsize=4096)
def _split(absolute: str) -> tuple[str, str]:
    return os.path.split(os.path.normpath(absolute))


def _path_of(fd: int) -> str:
    return os.readlink(f"/proc/self/fd/{fd}") if sys.platform == "linux" else str(path_of(fd))


def path_of_file(file: Any) -> str:
    return _path_of(file) if isinstance(file, int) else os.fspath(file)


class Disk:
    """Takes the place of the calls that change files and names below `root`, and of `os.fsync`, while it is installed.

    Nothing is ever really synced. `lose` does what the loss of power does: whatever was not synced is kept, lost or
    torn, names as well as contents (`files.py`). So a file that took the place of another by a rename may be the old
    one, the new one, or one without content.
    """

    def __init__(self, rng: Random, root: Path) -> None:
        self._rng = rng
        self._root = os.path.abspath(root)
        self._tree = Directory()
        self._nodes: dict[tuple[int, int], Node] = {}
        """By device and inode."""
        self._restoring = False
        self.failing: dict[str, int] = {}
        """Directories that can be written no more, and why: ENOSPC or EIO."""
        self.failing_sync: str | None = None
        """The next sync of a file whose path ends so fails, and drops its writes."""
        self.lost_bytes = 0
        self.evicted: set[str] = set()
        """The files whose pages have left the page cache. A broker's first look shows that, and loads them."""
        self.before_call: Callable[[str], None] | None = None
        """Told the name and the path of each call before it is made."""

    def install(self, patch: Callable[[Any, str, Any], None]) -> None:
        self._register(self._root, self._tree)
        for name in filter(partial(hasattr, os), _CALLS):
            patch(os, name, partial(self._call, name))
        patch(read_checks, "is_cached", self._is_cached)
        patch(writer, "release_blocks", lambda fd, positions: self.pwrite(fd, bytes(len(positions)), positions.start))

    def _is_cached(self, fd: int, position: int, size: int) -> bool:
        if not self.evicted or (path := _path_of(fd)) not in self.evicted:
            return True
        self.evicted.remove(path)
        return False

    def _call(self, name: str, file: Any, *rest: Any, **named: Any) -> Any:
        if self.before_call is not None:
            self.before_call(f"{name} {path_of_file(file)}")
        return getattr(self, name)(file, *rest, **named)

    # -- contents ------------------------------------------------------------------------------------------------------

    def fsync(self, fd: int) -> None:
        if self._failure(fd) == errno.EIO:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        node = self._of(fd)
        if self.failing_sync is not None and isinstance(node, File) and _path_of(fd).endswith(self.failing_sync):
            self.failing_sync = None
            node.fail_sync()
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        if node is not None:
            node.sync()

    fdatasync = fsync

    def ftruncate(self, fd: int, size: int) -> None:
        _REAL_FTRUNCATE(fd, size)
        self._changed(fd, size)

    def truncate(self, path: Any, size: int) -> None:
        _REAL_TRUNCATE(path, size)
        self._changed(path, size)

    def pwrite(self, fd: int, data: Any, position: int) -> int:
        view = memoryview(data).cast("B")
        failure = self._failure(fd)
        if failure is not None:
            view = view[: self._rng.randint(0, len(view))]
        done = _REAL_PWRITE(fd, view, position)
        self._changed(fd, (position, bytes(view[:done])))
        if failure is not None:
            raise OSError(failure, os.strerror(failure))
        return done

    def write(self, fd: int, data: Any) -> int:
        if self._of(fd) is None:
            return _REAL_WRITE(fd, data)
        position = os.lseek(fd, 0, os.SEEK_CUR)
        done = self.pwrite(fd, data, position)
        os.lseek(fd, position + done, os.SEEK_SET)
        return done

    def _changed(self, file: Any, change: int | tuple[int, bytes]) -> None:
        node = self._of(file)
        if isinstance(node, File):
            node.change(change)

    def _of(self, file: Any) -> Node | None:
        if self._restoring:
            return None
        found = os.stat(file)
        return self._nodes.get((found.st_dev, found.st_ino))

    def _failure(self, fd: int) -> int | None:
        if not self.failing:
            return None
        path = _path_of(fd) + "/"
        return next((code for directory, code in self.failing.items() if path.startswith(directory + "/")), None)

    # -- names ---------------------------------------------------------------------------------------------------------

    def open(self, path: Any, flags: int, mode: int = 0o777, *, dir_fd: int | None = None) -> int:
        parent, name = self._parent(path, dir_fd)
        node = None if parent is None else parent.names.get(name)
        fd = _REAL_OPEN(path, flags, mode, dir_fd=dir_fd)
        if parent is not None and node is None and flags & os.O_CREAT:
            node = File()
            self._register(fd, node)
            parent.change({name: node})
        elif isinstance(node, File) and flags & os.O_TRUNC:
            node.change(0)
        return fd

    def rename(self, source: Any, target: Any) -> None:
        parent, name = self._parent(source)
        other, new = self._parent(target)
        _REAL_RENAME(source, target)
        if parent is not None:
            assert other is parent, "from one directory into another"
            parent.change({name: None, new: parent.names[name]})

    def replace(self, source: Any, target: Any) -> None:
        self.rename(source, target)

    def unlink(self, path: Any, *, dir_fd: int | None = None) -> None:
        parent, name = self._parent(path, dir_fd)
        _REAL_UNLINK(path, dir_fd=dir_fd)
        if parent is not None:
            parent.change({name: None})

    def remove(self, path: Any, *, dir_fd: int | None = None) -> None:
        self.unlink(path, dir_fd=dir_fd)

    def rmdir(self, path: Any, *, dir_fd: int | None = None) -> None:
        parent, name = self._parent(path, dir_fd)
        _REAL_RMDIR(path, dir_fd=dir_fd)
        if parent is not None:
            parent.change({name: None})

    def mkdir(self, path: Any, mode: int = 0o777, *, dir_fd: int | None = None) -> None:
        parent, name = self._parent(path, dir_fd)
        _REAL_MKDIR(path, mode, dir_fd=dir_fd)
        if parent is not None:
            node = Directory()
            self._register(path, node)
            parent.change({name: node})

    def _parent(self, path: Any, dir_fd: int | None = None) -> tuple[Directory | None, str]:
        """The directory that has this name, None if it is not below the root."""
        if self._restoring:
            return None, ""
        path = os.fspath(path)
        if dir_fd is not None:
            node = self._of(dir_fd)
            return (node if isinstance(node, Directory) else None), path
        above, name = _split(path) if path.startswith("/") else os.path.split(os.path.abspath(path))
        node = self._find(above)
        return (node if isinstance(node, Directory) else None), name

    def _find(self, path: str) -> Node | None:
        if path != self._root and not path.startswith(self._root + "/"):
            return None
        node: Node = self._tree
        for name in path[len(self._root) :].split("/")[1:]:
            if not isinstance(node, Directory) or name not in node.names:
                return None
            node = node.names[name]
        return node

    def _register(self, file: Any, node: Node) -> None:
        found = os.stat(file)
        self._nodes[(found.st_dev, found.st_ino)] = node

    # -- the loss of power ---------------------------------------------------------------------------------------------

    def lose(self, directory: str) -> None:
        """The machine of this directory, which is there itself, loses its power."""
        before = self._checked(directory)
        after = before.after_power_loss(self._rng)
        self.lost_bytes += max(0, before.size() - after.size())
        self.put(directory, after)

    def copy(self, directory: str) -> Directory:
        """What a process reads there now, to be changed and `put` back."""
        return self._checked(directory).copy()

    def node(self, directory: str) -> Directory:
        node = self._find(os.path.abspath(directory))
        assert isinstance(node, Directory)
        return node

    def _checked(self, directory: str) -> Directory:
        node = self.node(directory)
        self._check(Path(directory), node)
        return node

    def put(self, directory: str, content: Directory) -> None:
        """Replace a directory that no process uses, durably."""
        parent, name = self._parent(directory)
        assert parent is not None
        after = parent.names[name] = parent.durable[name] = content.copy()
        self._restoring = True
        try:
            shutil.rmtree(directory)
            self._restore(directory, after)
        finally:
            self._restoring = False

    def _restore(self, path: str, node: Node) -> None:
        if isinstance(node, File):
            Path(path).write_bytes(node.durable)
        else:
            _REAL_MKDIR(path)
            for name, each in node.names.items():
                self._restore(os.path.join(path, name), each)
        self._register(path, node)

    def _check(self, path: Path, node: Node) -> None:
        """What is kept book of is what is there: no call that changes files goes past this."""
        if isinstance(node, File):
            assert path.read_bytes() == node.content, path
        else:
            assert sorted(os.listdir(path)) == sorted(node.names), path
            for name, each in node.names.items():
                self._check(path / name, each)
