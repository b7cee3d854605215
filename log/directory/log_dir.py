"""One log directory as the broker's threads see it. They ask `admit` before they use it, and hand it work by `submit`.

Any call on a directory may hang, so a thread that also serves other directories makes none that it can hand over.
"""

from __future__ import annotations

import os
import threading
from collections import Counter, deque
from collections.abc import Collection, Hashable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from enum import Enum
from functools import partial
from typing import Any, Final, cast

from odradek.log.directory.admission import CHECK_MS, DRAGGING_MS, GO, HEALTHY, HUNG_MS, READERS, RULES, Admission, Use
from odradek.log.directory.files import DirectoryFiles
from odradek.log.directory.sync_speed import SyncHistory
from odradek.platform.disk import awaited, watched
from odradek.platform.files import fs
from odradek.timer.clock import Clock, SystemClock
from odradek.timer.executor import ThreadExecutor, Work
from odradek.timer.worker import Workers

MAX_READS_AHEAD: Final = 64
SYNCERS: Final = 16
"""How many logs of a directory are synced at once. A file system commits concurrent syncs together."""
CHECKPOINTERS: Final = 4
"""How many logs are synced at once to free the journal."""
_PATIENCE_MS: Final = 400
"""How long a call may have lasted before `submit` stops waiting."""
_DRAIN_MS: Final = 5_000
_REMEMBERED_BLOCKS: Final = 64


class Lane(Enum):
    """A kind of work. Each kind has its own threads, except that deletions keep their place among the changes.

    A directory that is not watched does the reads, changes and probes on the caller's thread.
    """

    READ = "reader"
    """A read for a request, which waits. So the requests bound this queue."""
    READ_AHEAD = "ahead"
    """A read that no request waits for yet. It is dropped unless the directory is healthy and the queue short."""
    SYNC = "sync"
    """A log's own sync that writes wait for. A partition has one at a time, which bounds this queue."""
    ROUND = "round"
    """A round of the journal. One writes at a time, while others may still wake those who have waited."""
    CHECKPOINT = "checkpoint"
    """Syncs that free a half of the journal."""
    CHANGE = "control"
    """A change of the partitions in `keys`. Changes are done in order, and the caller waits while the disk works."""
    DELETE = "delete"
    """A change that no client waits for, and that therefore cannot stall the directory."""
    PROBE = "probe"
    """A question to the file system, for which the caller waits as for a change."""
    RETRY = "deferred"
    """Work that has found a lock taken; see `DiskWatch.when_free`."""
    URGENT = "urgent"
    """Work that a follower needs, and asks for until it is done."""
    BACKGROUND = "background"
    """Work that runs on the caller's thread unless the directory is dragging."""


def _executors(name: str, workers: Workers | None) -> dict[Lane, ThreadExecutor]:
    """Create the executor of each lane. An executor starts its threads when work first needs them."""
    found = {lane: ThreadExecutor(f"{name}-{lane.value}") for lane in Lane}
    found[Lane.READ] = ThreadExecutor(f"{name}-{Lane.READ.value}", READERS, workers)
    found[Lane.SYNC] = ThreadExecutor(f"{name}-{Lane.SYNC.value}", SYNCERS, workers)
    found[Lane.ROUND] = ThreadExecutor(f"{name}-{Lane.ROUND.value}", SYNCERS, workers)
    found[Lane.CHECKPOINT] = ThreadExecutor(f"{name}-{Lane.CHECKPOINT.value}", CHECKPOINTERS)
    found[Lane.DELETE] = found[Lane.CHANGE]
    return found


class Surroundings:
    """What the log directories of a broker share. `changed` guards their states."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.changed = threading.Condition()
        self.is_dragging = False
        """Whether any of the directories is dragging. Lock-free: a hint."""

    def note_change(self) -> None:
        """Take note that a directory begins or ceases to be blocked or stalled, or to owe late work.

        It is called under `changed`.
        """


@dataclass(slots=True)
class _Awaited:
    """Work that its caller waits for. It becomes *late* when the caller gives up."""

    lane: Lane
    work: Work
    keys: Collection[Hashable]
    then: Work | None
    is_done: bool = False
    is_late: bool = False
    failure: Exception | None = None


class LogDir(DirectoryFiles):
    """A log directory with its files, its state and its threads. The state and the threads are thread-safe."""

    def __init__(self, path: str, surroundings: Surroundings | None = None) -> None:
        super().__init__(path)
        self.state = HEALTHY
        """Lock-free: `update` replaces it as a whole."""
        self.appended = 0
        """The bytes that have been appended to its logs. Lock-free: a race would only miscount one append."""
        self.sync_history = SyncHistory()
        self.prefixes: tuple[str, ...] = ()
        """The beginnings of the paths of its files, with and without symbolic links."""
        self.late_keys: Counter[Hashable] = Counter()
        self.readers: set[int] = set()
        """The threads that are doing the work of a read lane. Lock-free: each adds and discards itself."""
        self._surroundings = surroundings or Surroundings(SystemClock())
        self._executors = _executors("log-dir", None)
        self._has_threads = False
        # Lock-free: these sets get single operations, and their work may be repeated.
        self._unfinished: dict[Lane, set[Hashable]] = {Lane.READ_AHEAD: set(), Lane.URGENT: set()}
        self._late: Counter[Lane] = Counter()
        self._changing_thread: int | None = None
        self._blocks: deque[tuple[int, int]] = deque(maxlen=_REMEMBERED_BLOCKS)  # the end and the length of each

    def start_threads(self, name: str, workers: Workers | None) -> None:
        self.prefixes = (self.path + os.sep, os.path.realpath(self.path) + os.sep)
        self._executors, self._has_threads = _executors(name, workers), True

    def drain(self) -> None:
        """Let the threads finish what is queued. Later work is dropped, unless its caller would wait for it."""
        self._has_threads = False
        for executor in self._executors.values():
            executor.shutdown(_DRAIN_MS)

    # ---- state

    def admit(self, use: Use, key: Hashable = None) -> Admission:
        """Whether the directory can be used now. `key` is the partition of an append or a read."""
        state = self.state
        return GO if state is HEALTHY else RULES[use](state, key in self.late_keys)

    @property
    def is_online(self) -> bool:
        return self.was_locked and not self.state.has_failed

    @property
    def is_watched(self) -> bool:
        """Whether a call that hangs is noticed, and its event loop taken over."""
        return self._has_threads

    def note_sync(self, began_ns: int) -> float:
        """Add an awaited sync that ends now to `sync_history`, and return its milliseconds."""
        now_ns = self._surroundings.clock.monotonic_ns()
        took_ms = (now_ns - began_ns) / 1_000_000
        self.sync_history.note(now_ns // 1_000_000, took_ms)
        return took_ms

    def fail(self) -> bool:
        """Record an I/O error. Returns False if the directory had failed already."""
        with self._surroundings.changed:
            is_new = not self.state.has_failed
            self.update(has_failed=True)
        return is_new

    def update(self, **fields: Any) -> None:
        """Change the state, under the lock `changed`."""
        before, after = self.state, self.state._replace(**fields)
        self.state = HEALTHY if after == HEALTHY else after
        if after.is_blocked and not before.is_blocked:
            self._blocks.append((self._surroundings.clock.monotonic_ms(), after.dragging_ms))
        if any(getattr(before, name) != getattr(after, name) for name in ("is_blocked", "is_stalled", "late_work")):
            self._surroundings.note_change()

    def prolong_block(self) -> None:
        """Add one check's interval to the current block. The watch calls this while the directory stays blocked."""
        self._blocks.append((self._surroundings.clock.monotonic_ms(), self._blocks.pop()[1] + CHECK_MS))

    def lost_ms(self, window_ms: int) -> int:
        """For how long the directory may have kept readers waiting, in the blocks that ended within the window."""
        since = self._surroundings.clock.monotonic_ms() - window_ms if self._blocks else 0
        return self.state.waited_ms + sum(length for end, length in list(self._blocks) if end >= since)

    def awaited_thread(self) -> int | None:
        """The thread that does the changes, while clients wait for a late one. It may be busy with a deletion."""
        return self._changing_thread if self._late[Lane.CHANGE] else None

    def is_reader(self) -> bool:
        """Whether the calling thread may wait for a read of this directory."""
        return threading.get_ident() in self.readers or not self._has_threads

    def space(self) -> fs.statvfs_result | None:
        """The size of the file system, or None if the directory does not respond. Raises `OSError`.

        A directory still responds while it is blocked for a moment, or while only a deletion hangs.
        """
        state, found = self.state, list[fs.statvfs_result]()
        keeps_clients_waiting = (state.is_blocked or state.is_stalled) and state.dragging_ms >= HUNG_MS
        if keeps_clients_waiting or self._late[Lane.CHANGE] or self._late[Lane.PROBE]:
            return None
        return found[0] if self.submit(Lane.PROBE, lambda: found.append(watched(fs.statvfs, self.path))) else None

    def device(self) -> int | None:
        """The device number of the file system, or None if the directory does not respond. Raises `OSError`."""
        found = list[os.stat_result]()
        return found[0].st_dev if self.submit(Lane.PROBE, lambda: found.append(watched(os.stat, self.path))) else None

    # ---- work

    def submit(self, lane: Lane, work: Work, keys: Collection[Hashable] = (), then: Work | None = None) -> bool:
        """Hand work to the directory. Returns whether the work is done, in which case its exception is raised.

        If the caller has waited for a change in vain, the change is late: `admit` keeps requests from its `keys` until
        it is done, and `then` follows it. In the lanes that drop repeated work, the `keys` identify the work.
        """
        match lane:
            case Lane.BACKGROUND if not self.state.dragging_ms:
                work()
                return True
            case Lane.READ | Lane.CHANGE | Lane.DELETE | Lane.PROBE if not self._has_threads:
                work()
                return True
            case Lane.CHANGE | Lane.DELETE | Lane.PROBE:
                return self._wait_for(_Awaited(lane, work, keys, then))
            case Lane.READ:
                self._executors[lane].submit(partial(self._read, work))
            case Lane.READ_AHEAD:
                if self._takes_read_ahead() and len(self._unfinished[lane]) < MAX_READS_AHEAD:
                    self._submit_once(lane, partial(self._read_ahead, work), keys)
            case Lane.URGENT:
                self._submit_once(lane, work, keys)
            case Lane.BACKGROUND | Lane.RETRY | Lane.SYNC | Lane.ROUND | Lane.CHECKPOINT:
                self._executors[lane].submit(work)
        return False

    def in_background(self, work: Work) -> Work:
        """A task for a scheduler, which submits the work when it is due."""
        return cast("Work", partial(self.submit, Lane.BACKGROUND, work))

    def _submit_once(self, lane: Lane, work: Work, keys: Collection[Hashable]) -> None:
        unfinished = self._unfinished[lane]

        def run() -> None:
            try:
                work()
            finally:
                unfinished.difference_update(keys)

        if unfinished.isdisjoint(keys):
            unfinished.update(keys)
            self._executors[lane].submit(run)

    def _takes_read_ahead(self) -> bool:
        return self._has_threads and self.admit(Use.BACKGROUND) is GO

    def _read_ahead(self, work: Work) -> None:
        if self._takes_read_ahead():
            with self._as_reader():
                work()

    def _read(self, work: Work) -> None:
        with self._as_reader(), awaited():
            work()

    @contextmanager
    def _as_reader(self) -> Iterator[None]:
        self.readers.add(me := threading.get_ident())
        try:
            yield
        finally:
            self.readers.discard(me)

    def _wait_for(self, job: _Awaited) -> bool:
        shared = self._surroundings
        self._executors[job.lane].submit(partial(self._do, job))
        began_ms = shared.clock.monotonic_ms()
        with shared.changed:
            while not job.is_done:
                waited_ms = shared.clock.monotonic_ms() - began_ms
                is_behind = job.lane is not Lane.PROBE and self._late[Lane.CHANGE] + self._late[Lane.DELETE] > 0
                is_dragging = self.state.dragging_ms >= _PATIENCE_MS and (is_behind or waited_ms >= DRAGGING_MS)
                # The job may need another directory too.
                if is_dragging or (shared.is_dragging and waited_ms >= 2 * _PATIENCE_MS):
                    job.is_late = True
                    self._count_late(job, 1)
                    return False
                shared.clock.wait(shared.changed, CHECK_MS)
        if job.failure is not None:
            raise job.failure
        return True

    def _do(self, job: _Awaited) -> None:
        if job.lane is not Lane.PROBE:
            self._changing_thread = threading.get_ident()
        try:
            with nullcontext() if job.lane is Lane.DELETE else awaited():
                job.work()
        except Exception as error:
            job.failure = error
        with self._surroundings.changed:
            job.is_done = True
            self._surroundings.changed.notify_all()
            if not job.is_late:
                return
            self._count_late(job, -1)
        if job.failure is not None:
            raise job.failure
        if job.then is not None:
            job.then()

    def _count_late(self, job: _Awaited, change: int) -> None:
        self._late[job.lane] += change
        for key in job.keys:
            self.late_keys[key] += change
            if not self.late_keys[key]:
                del self.late_keys[key]
        self.update(late_work=self._late.total(), late_partitions=self.state.late_partitions + change * len(job.keys))

    def __repr__(self) -> str:
        return f"LogDir({self.path!r})"
