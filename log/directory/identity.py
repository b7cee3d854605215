"""Checks that no directory is reachable under two names, by device and inode. Reads only."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from odradek.log.errors import LogError
from odradek.log.files.names import DirectoryKind, parse_dir_name

_Identity = tuple[int, int, tuple[str, ...]]
"""Device and inode of the nearest existing directory, and the names below it that do not exist yet."""


class LogDirLayoutError(LogError, ValueError):
    """Starting on these directories would hide or destroy records. The message says what to do."""


class BrokenLinkError(LogDirLayoutError):
    """A partition's link has no target, perhaps because its disk is not mounted yet."""


def check_distinct(log_dirs: Sequence[str]) -> None:
    """Raises `LogDirLayoutError` if log or partition directories are the same or nested, or a partition's link is
    broken. A directory that cannot be read passes: it goes offline when it is opened."""
    roots = _by_identity(log_dirs, "list each directory once in log.dirs")
    _check_not_inside(log_dirs, roots)
    partitions = [path for log_dir in log_dirs for path in _subdirectories(log_dir)]
    everything = _by_identity([*log_dirs, *partitions], "remove the symbolic link or mount, not the files in it")
    links = [path for path in partitions if os.path.islink(path)]
    _check_not_inside([*log_dirs, *links], {key: path for key, path in everything.items() if key not in roots})


def _identity(path: str | Path) -> _Identity:
    try:
        found = os.stat(path)
    except OSError:
        real = Path(os.path.realpath(path))
        device, inode, missing = _identity(real.parent)
        return device, inode, (*missing, real.name)
    return found.st_dev, found.st_ino, ()


def _by_identity(paths: Iterable[str], remedy: str) -> dict[_Identity, str]:
    seen: dict[_Identity, str] = {}
    for path in paths:
        identity = _identity(path)
        if identity in seen:
            raise LogDirLayoutError(f"{seen[identity]} and {path} are the same directory; {remedy}")
        seen[identity] = path
    return seen


def _check_not_inside(paths: Iterable[str], others: Mapping[_Identity, str]) -> None:
    for path in paths:
        for parent in Path(os.path.realpath(path)).parents:
            outer = others.get(_identity(parent))
            if outer is not None:
                raise LogDirLayoutError(f"{path} is inside {outer}; move it out, or correct log.dirs")


def _subdirectories(log_dir: str) -> Iterator[str]:
    with suppress(OSError):
        for entry in sorted(os.scandir(log_dir), key=lambda entry: entry.name):
            if entry.is_dir():
                yield entry.path
            elif entry.is_symlink() and _is_partition(entry.name) and not os.path.exists(entry.path):
                raise BrokenLinkError(
                    f"{entry.path} links to {os.readlink(entry.path)}, which does not exist; restore the target, or "
                    "remove the link to start with an empty replica"
                )


def _is_partition(name: str) -> bool:
    try:
        return parse_dir_name(name)[1] is DirectoryKind.CURRENT
    except LogError:
        return False
