"""Keeps track of the free space of the log directories, and marks those that have reached their reserve as full.

Free space is what this broker can still write. A sample of `statvfs` differs from that in two ways:

| A sample | as on | Correction | Near the reserve, the sampler |
|---|---|---|---|
| omits appends that are in the page cache | btrfs | subtracts what no sample has shown | syncs the file system |
| includes blocks beyond the ends of files | XFS | adds those of this directory | releases them |

No request asks a disk. Each directory has a thread that takes samples, since a call may hang. Only a sample shows what
other processes write, so samples are frequent near the reserve.
"""

from __future__ import annotations

import logging
import os
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final, NamedTuple, Protocol

from odradek.log.directory.file_system import (
    file_system_name,
    may_use_reserved_blocks,
    sync_file_system,
    writable_bytes,
)
from odradek.log.directory.log_dir import LogDir, Surroundings
from odradek.log.directory.space import UNKNOWN, Claim, Space, reserve_of
from odradek.platform.disk import watched
from odradek.platform.files import fs
from odradek.timer.executor import Work
from odradek.timer.news import News
from odradek.timer.worker import Worker

logger = logging.getLogger("log.directory.reserves")

_FASTEST_BYTES_PER_MS: Final = 4 << 20
_BUSY_MS, _IDLE_MS, _LONGEST_MS = 5, 100, 1_000
_SAMPLES_PER_RESERVE: Final = 16
_WRITERS: Final = 8
"""So many processes may each have as much in the page cache as this one, and still stay within the headroom."""
_WRITTEN_BACK_MS: Final = 90_000
"""Linux writes data out after 30 s. What no sample has shown by now was compressed, or hidden by a deletion."""
_DOUBT_MS: Final = 700
"""How long other brokers on a file system get to release what it has preallocated for them. Writes wait meanwhile."""


class Preallocated(Protocol):
    """The blocks beyond the ends of a directory's files: see `log/management/preallocations.py`."""

    is_found: bool
    """Whether the file system has ever been seen to preallocate."""

    def measure(self) -> int: ...

    def release(self) -> None: ...


class _Sample(NamedTuple):
    file_system: str = ""
    """Its name and size. Directories with quotas of their own differ in the latter."""
    space: Space = UNKNOWN
    preallocated: int = 0
    """The part of the free space that the file system reports as used."""
    number: int = -1


class _Mark(NamedTuple):
    at_ms: int
    written: int


@dataclass(slots=True)
class _Account:
    directory: LogDir
    sampler: Worker
    preallocated: Preallocated | None
    uses_reserved_blocks: bool
    sample: _Sample = field(default_factory=_Sample)
    space: Space = UNKNOWN
    """The sample's, less what it does not show."""
    appended: dict[str, int] = field(default_factory=dict)
    """`LogDir.appended` of each directory, as far as it has been counted."""
    written: int = 0
    """The bytes that this broker has appended on the file system."""
    shown: int = 0
    """How many of them the samples have shown."""
    marks: deque[_Mark] = field(default_factory=deque)
    """About one for each second in which the page cache may have kept data."""
    written_at_sample: int = 0
    busy_until_ms: int = 0
    short_since: _Mark | None = None


class Reserves:
    """The free space and the reserve of each log directory.

    Until `watch`, no directory has a reserve. Thread-safe: changes are made under the lock of the states.
    """

    def __init__(self, surroundings: Surroundings) -> None:
        self.is_tight = False
        """Whether any directory is near its reserve. Otherwise nobody needs to call `spend`. Lock-free: a hint."""
        self._on_tight: Work = lambda: None
        self._lock, self._clock = surroundings.changed, surroundings.clock
        self._configured = 0
        self._accounts: dict[str, _Account] = {}
        self._numbers, self._news = count(), News(surroundings.clock)

    def watch(
        self,
        directories: Iterable[LogDir],
        configured: int,
        *,
        on_tight: Work = lambda: None,
        preallocated: Callable[[str], Preallocated | None] = lambda _: None,
        counts_reserved_blocks: bool = False,
    ) -> None:
        """Take the first samples. `configured` is `odradek.disk.reserve.bytes`.

        `on_tight` follows each sample of a directory that is near its reserve, and the next one. It must not wait.
        """
        self._configured, self._on_tight = configured, on_tight
        self._accounts = {
            each.path: _Account(
                each,
                Worker(f"log-dir-{number}-reserve", partial(self.step, each.path), self._clock),
                preallocated(each.path),
                counts_reserved_blocks and may_use_reserved_blocks(each.path),
            )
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
        """Return the last known space of a directory. Lock-free: an account's space is replaced as a whole."""
        account = self._accounts.get(path)
        return UNKNOWN if account is None else account.space

    def usable_bytes(self, path: str, found: fs.statvfs_result) -> int:
        """What the file system reports as available to this broker."""
        account = self._accounts.get(path)
        return writable_bytes(found, uses_reserved_blocks=account is not None and account.uses_reserved_blocks)

    def full(self) -> list[str]:
        """The paths of the full directories."""
        return [path for path, account in self._accounts.items() if account.directory.state.is_full]

    def file_systems(self) -> dict[str, str]:
        """The name of each directory's file system, by path. It is empty where it is unknown."""
        return {path: account.sample.file_system for path, account in self._accounts.items()}

    def tightest(self) -> tuple[int, str]:
        """Of the directories that are nearly full but not full: the least bytes above half a reserve, and the path."""
        tight = (each for each in self._accounts.values() if each.space.is_tight and not each.directory.state.is_full)
        spares = ((max(0, each.space.spare(Claim.REWRITE)), each.directory.path) for each in tight)
        return min(spares, default=(0, ""))

    def measured(self, path: str) -> Space:
        """`space` for background work whose writes are not counted. Near the reserve, this asks the disk."""
        if self.space(path).is_tight:
            self.sample(path)
        return self.space(path)

    def spend(self, path: str) -> None:
        """Subtract a directory's latest appends, for all directories on the same file system."""
        if not self.space(path).is_tight:
            return
        with self._lock:
            file_system = self._accounts[path].sample.file_system
            for account in self._accounts.values():
                if account.sample.file_system == file_system:
                    self._count(account)
                    self._publish(account)
                    if account.written - account.written_at_sample > account.space.reserve // _SAMPLES_PER_RESERVE:
                        account.sampler.wake()

    # ---- samples

    def step(self, path: str) -> float:
        """Sample a directory's free space, and return the milliseconds until the next sample is due.

        This is the sampler's work, which alone may wait for a sync.
        """
        account = self._accounts[path]
        self.sample(path)
        sample, space, written = account.sample, account.space, account.written
        if account.preallocated and sample.preallocated and space.free - sample.preallocated < space.resumes_at:
            account.preallocated.release()
            self.sample(path)
        elif space.is_tight and written - account.shown > max(space.headroom, space.core // 4) // _WRITERS:
            sync_file_system(path)
            self.sample(path, written)
        if not (space := account.space).reserve:
            return _LONGEST_MS
        is_filling = self._clock.monotonic_ms() < account.busy_until_ms and not account.directory.state.is_full
        headroom = space.headroom - account.sample.preallocated
        return min(max(headroom / _FASTEST_BYTES_PER_MS, _BUSY_MS if is_filling else _IDLE_MS), _LONGEST_MS)

    def sample(self, path: str, synced: int = 0) -> None:
        """Ask the disk for its free space, and publish that.

        The disk is known to have the first `synced` bytes written.
        """
        account = self._accounts[path]
        sample, now_ms = self._ask(account), self._clock.monotonic_ms()
        with self._lock:
            before, was_tight, marks = account.sample, account.space.is_tight, account.marks
            if sample.number < before.number:  # another thread has overtaken this one
                sample = before
            account.sample = sample
            self._count(account)
            if not marks or now_ms - marks[-1].at_ms >= _LONGEST_MS:
                marks.append(_Mark(now_ms, account.written))
            while now_ms - marks[0].at_ms > _WRITTEN_BACK_MS:
                synced = max(synced, marks.popleft().written)
            fall = max(0, before.space.free - sample.space.free)
            account.shown = max(synced, min(account.shown + fall, account.written))
            if fall or account.written > account.written_at_sample:
                account.busy_until_ms = now_ms + _IDLE_MS
            account.written_at_sample = account.written
            self._publish(account)
            self.is_tight = any(each.space.is_tight for each in self._accounts.values())
        if was_tight or account.space.is_tight:
            self._on_tight()

    def _ask(self, account: _Account) -> _Sample:
        directory, unknown = account.directory, _Sample(number=next(self._numbers))
        if directory.state.has_failed:
            return unknown
        try:
            device, found = watched(os.stat, directory.path).st_dev, watched(fs.statvfs, directory.path)
        except OSError:
            return unknown
        if (total := found.f_blocks * found.f_frsize) <= 0:  # as on ramfs and some network file systems
            return unknown
        space = Space(self.usable_bytes(directory.path, found), reserve_of(total, self._configured))
        preallocated = account.preallocated.measure() if account.preallocated and space.is_tight else 0
        name = f"{file_system_name(device)}/{total}"
        return _Sample(name, space._replace(free=space.free + preallocated), preallocated, unknown.number)

    # ---- under the lock

    def _count(self, account: _Account) -> None:
        for path, other in self._accounts.items():
            appended = other.directory.appended
            if other.sample.file_system == account.sample.file_system:
                account.written += appended - account.appended.get(path, appended)
            account.appended[path] = appended

    def _publish(self, account: _Account) -> None:
        (free, reserve), directory = account.sample.space, account.directory
        space = account.space = Space(free - (account.written - account.shown), reserve)
        was_full, was_exhausted = directory.state.is_full, directory.state.is_exhausted
        if not (is_full := space.is_full(was_full=was_full)):
            account.short_since = None
        elif not was_full and self._is_in_doubt(account):
            return
        is_exhausted = space.is_exhausted(was_exhausted=was_exhausted)
        if (is_full, is_exhausted) == (was_full, was_exhausted):
            return
        directory.update(is_full=is_full, is_exhausted=is_exhausted)
        if is_full and not was_full:
            logger.error(
                "the disk of log directory %s is full: %d bytes are free, and %d are reserved "
                "(odradek.disk.reserve.bytes). It takes no records from producers until %d bytes are free",
                directory.path, max(0, space.free), reserve, space.resumes_at,
            )  # fmt: skip
        elif was_full and not is_full and reserve:
            logger.info("the disk of log directory %s has room again: %d bytes are free", directory.path, space.free)
        if is_exhausted and not was_exhausted and self._news.is_new(directory.path):  # compaction makes it come and go
            logger.error(
                "the reserve of log directory %s is nearly used up. It takes no offset commits and no new transactions",
                directory.path,
            )

    def _is_in_doubt(self, account: _Account) -> bool:
        """Whether a shortage may be due to blocks that were preallocated for other brokers, who see it too."""
        if account.preallocated is None or not account.preallocated.is_found:
            return False
        now_ms = self._clock.monotonic_ms()
        since = account.short_since = account.short_since or _Mark(now_ms, account.written)
        return now_ms - since.at_ms < _DOUBT_MS and account.written - since.written < account.space.reserve // 4
