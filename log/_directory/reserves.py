"""Keeps track of the free space of the log directories, and marks those that have reached their reserve as full.

No request asks a disk. Each directory has a thread that takes samples, since a call may hang. Near the reserve, appends
are subtracted from the last sample. Only a sample shows what other processes write, so samples are then frequent.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache, partial
from typing import Final

from odradek.log._directory.life_note import boot_id
from odradek.log._directory.log_dir import LogDir, Surroundings
from odradek.log._directory.space import UNKNOWN, Claim, Space, reserve_of
from odradek.log._disk import watched
from odradek.timer.executor import Work
from odradek.timer.worker import Worker

logger = logging.getLogger("log.management.manager")

_FASTEST_BYTES_PER_MS: Final = 4 << 20
_BUSY_MS, _IDLE_MS, _LONGEST_MS = 5, 100, 1_000
_SAMPLES_PER_RESERVE: Final = 16


@cache
def _kernel() -> str:
    """Containers on one host have different host names, but share the boot id and the device numbers."""
    return boot_id() or socket.gethostname()


def file_system_name(device: int) -> str:
    """It is the same for all brokers that use the file system."""
    return f"{_kernel()}/{device}"


@dataclass(slots=True)
class _Account:
    directory: LogDir
    sampler: Worker
    space: Space = UNKNOWN
    file_system: str = ""
    """Its name and size. Directories with quotas of their own differ in the latter."""
    written: int = 0
    """The bytes that have been counted on its file system."""
    written_at_sample: int = 0
    busy_until_ms: int = 0


class Reserves:
    """Until `watch`, no directory has a reserve. Thread-safe: changes are made under the lock of the states."""

    def __init__(self, surroundings: Surroundings) -> None:
        self.is_tight = False
        """Whether any directory is near its reserve. Otherwise nobody needs to call `spend`. Lock-free: a hint."""
        self.on_tight: Work = lambda: None
        """Called after each sample of a directory that is near its reserve. It must not wait."""
        self._lock, self._clock = surroundings.changed, surroundings.clock
        self._configured = 0
        self._accounts: dict[str, _Account] = {}

    def watch(self, directories: Iterable[LogDir], configured: int) -> None:
        """Take the first samples. `configured` is `odradek.disk.reserve.bytes`."""
        self._configured = configured
        self._accounts = {
            each.path: _Account(each, Worker(f"log-dir-{number}-reserve", partial(self.sample, each.path), self._clock))
            for number, each in enumerate(directories if configured else ())
        }
        for path in self._accounts:
            self.sample(path)

    def start(self) -> None:
        for account in self._accounts.values():
            account.sampler.start()

    def shutdown(self) -> None:
        for account in self._accounts.values():
            account.sampler.stop(_IDLE_MS)

    def space(self, path: str) -> Space:
        """Lock-free: an account's space is replaced as a whole."""
        account = self._accounts.get(path)
        return UNKNOWN if account is None else account.space

    def full(self) -> list[str]:
        """The paths of the full directories."""
        return [path for path, account in self._accounts.items() if account.directory.state.is_full]

    def file_systems(self) -> dict[str, str]:
        """By path; empty where it is unknown."""
        return {path: account.file_system for path, account in self._accounts.items()}

    def tightest(self) -> tuple[int, str]:
        """Of the directories that are nearly full but not full: the least bytes above half a reserve, and the path."""
        tight = (each for each in self._accounts.values() if each.space.is_tight and not each.directory.state.is_full)
        return min(((each.space.spare(Claim.REWRITE), each.directory.path) for each in tight), default=(0, ""))

    def measured(self, path: str) -> Space:
        """`space` for background work whose writes are not counted. Near the reserve, this asks the disk."""
        if self.space(path).is_tight:
            self.sample(path)
        return self.space(path)

    def spend(self, path: str, size: int) -> None:
        """Count an append, for all directories on the same file system."""
        if not self.space(path).is_tight:
            return
        with self._lock:
            file_system = self._accounts[path].file_system
            for account in self._accounts.values():
                if account.file_system == file_system:
                    free, reserve = account.space
                    account.written += size
                    self._set(account, Space(free - size, reserve))
                    if account.written - account.written_at_sample > reserve // _SAMPLES_PER_RESERVE:
                        account.sampler.wake()

    def sample(self, path: str) -> float:
        """Ask the disk. Returns the milliseconds until the next sample is due."""
        account = self._accounts[path]
        written = account.written
        file_system, space = self._ask(account.directory)
        now_ms = self._clock.monotonic_ms()
        with self._lock:
            if written > account.written_at_sample or space.free < account.space.free:
                account.busy_until_ms = now_ms + _IDLE_MS
            account.file_system, account.written_at_sample = file_system, written
            self._set(account, space._replace(free=space.free - (account.written - written)))
            self.is_tight = any(each.space.is_tight for each in self._accounts.values())
        if space.is_tight:
            self.on_tight()
        if not space.reserve:
            return _LONGEST_MS
        is_filling = now_ms < account.busy_until_ms and not account.directory.state.is_full
        return min(max(space.headroom / _FASTEST_BYTES_PER_MS, _BUSY_MS if is_filling else _IDLE_MS), _LONGEST_MS)

    def _ask(self, directory: LogDir) -> tuple[str, Space]:
        if directory.state.has_failed:
            return "", UNKNOWN
        try:
            device, found = watched(os.stat, directory.path).st_dev, watched(os.statvfs, directory.path)
        except OSError:
            return "", UNKNOWN
        if (total := found.f_blocks * found.f_frsize) <= 0:  # as on ramfs and some network file systems
            return "", UNKNOWN
        space = Space(found.f_bavail * found.f_frsize, reserve_of(total, self._configured))
        return f"{file_system_name(device)}/{total}", space

    def _set(self, account: _Account, space: Space) -> None:
        account.space, directory = space, account.directory
        was_full = directory.state.is_full
        if space.is_full(was_full=was_full) == was_full:
            return
        directory.update(is_full=not was_full)
        if not was_full:
            logger.error(
                "the disk of log directory %s is full: %d bytes are free, and %d are reserved "
                "(odradek.disk.reserve.bytes). It takes no records from producers until %d bytes are free",
                directory.path, max(0, space.free), space.reserve, space.resumes_at,
            )  # fmt: skip
        elif space.reserve:
            logger.info("the disk of log directory %s has room again: %d bytes are free", directory.path, space.free)
