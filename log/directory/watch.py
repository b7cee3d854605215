"""Looks at the system calls in progress, and sets the state of each log directory: see `admission.py`.

Time is counted in checks, so a process that was suspended finds nothing dragging when it resumes.
"""

from __future__ import annotations

import logging
import os
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING

from odradek.log.directory.admission import CHECK_MS, DRAGGING_MS, HUNG_MS
from odradek.log.directory.log_dir import Lane, LogDir, Surroundings
from odradek.log.directory.reserves import Reserves
from odradek.platform.disk import AWAITED, CALLS, Block, path_of
from odradek.platform.traced_lock import TracedLock, first_in_line
from odradek.timer.executor import Work, run_logged
from odradek.timer.worker import Worker, Workers

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("log.directory.watch")

_Deferred = deque[tuple[Work, tuple[TracedLock, ...]]]


@dataclass(slots=True)
class _Call:
    thread: int
    name: str
    is_read: bool
    age_ms: int = -CHECK_MS
    waited_ms: int = 0
    """For how much of its age a client or a follower has waited."""
    path: str = ""
    directory: LogDir | None = None
    """The directory is looked up once the call is dragging."""
    blocks: bool = False
    """Whether a stuck thread of an event loop or a handler pool makes this call, or waits behind it."""


class DiskWatch(Surroundings):
    """The log directories of a broker, by path. Until `start`, none is ever dragging.

    Thread-safe. The flags are lock-free.
    """

    def __init__(self, clock: Clock) -> None:
        super().__init__(clock)
        self.is_blocking = False
        """Whether a directory is blocked or late. Otherwise all appends and reads are admitted, so a hot path may look
        at this flag to save the call."""
        self.dragging_checks = 0
        """How many checks have found a directory dragging. Work that sees this change may have waited for a disk."""
        self.has_several = False
        self.reserves = Reserves(self)
        self.coordinators_topics: frozenset[str] = frozenset()
        self.directories: list[LogDir] = []
        """The directories that are watched."""
        self.crews: list[Callable[[Block | None], None]] = []
        """Called at every check, with None while no directory drags. They replace stuck threads and must not wait."""
        self.on_blocking: Callable[[bool], None] = lambda is_blocking: None
        """Gets each new value of `is_blocking` at once, under the lock `changed`."""
        self.on_change: Work = lambda: None
        """Called after a check if a directory may admit other requests than at the last one. It must not wait."""
        self.listeners: list[Work] = []
        """Called after each check that finds something amiss, and after the next one. They must not wait."""
        self.deferred: dict[TracedLock, _Deferred] = {}
        self._by_path: dict[str, LogDir] = {}
        self._timeout_ms = 0
        self._calls: dict[object, _Call] = {}
        self._earlier: set[object] = set()
        self._blockers: set[int] = set()
        self._has_changed = self._was_amiss = False
        self._worker = Worker("log-dir-watch", self.check, clock)  # not of `Workers`, whose after-step may block

    def __getitem__(self, path: str) -> LogDir:
        return self._by_path.get(path) or self._by_path.setdefault(path, LogDir(path, self))

    def of(self, partition_directory: str) -> LogDir:
        """The log directory that has this one."""
        return self[partition_directory.rpartition(os.sep)[0]]

    def watch(self, paths: Iterable[str], timeout_ms: int, workers: Workers | None = None) -> None:
        """From now on `check` looks at these directories, and their work runs on their own threads."""
        self.directories = [self[path] for path in paths]
        for number, directory in enumerate(self.directories):
            directory.start_threads(f"log-dir-{number}", workers)
        self._timeout_ms, self._earlier, self.has_several = timeout_ms, set(CALLS), len(self.directories) > 1

    def start(self) -> None:
        self._worker.start()

    def drain(self) -> None:
        for directory in list(self._by_path.values()):
            directory.drain()

    def shutdown(self) -> None:
        self._worker.stop()
        self.reserves.shutdown()
        self.drain()

    @property
    def has_hung_call(self) -> bool:
        """Whether a call has lasted the timeout, although perhaps nobody waits for it."""
        return any(each.state.dragging_ms >= max(self._timeout_ms, 1) for each in self.directories)

    def troubles(self, *, are_stalled: bool) -> list[str]:
        """The stalled directories, or those that are only blocked, each with its call."""
        states = ((each.path, each.state) for each in self.directories)
        wanted = ((path, it) for path, it in states if it.is_stalled == are_stalled and (are_stalled or it.is_blocked))
        return [f"{path}: {state.worst_call}" for path, state in wanted]

    def is_pressed(self, path: str, topic: str) -> bool:
        """Whether a log is a coordinator's on a full disk, which goes on growing and must free its space soon."""
        return topic in self.coordinators_topics and self[path].state.is_full

    def late_in(self, key: Hashable) -> LogDir | None:
        """The directory that has yet to do a change with this key."""
        for directory in self.directories:
            if key in directory.late_keys:
                return directory
        return None

    def note_change(self) -> None:
        self._has_changed = True
        self.is_blocking = any(each.state.is_blocked or each.state.late_work for each in self.directories)
        self.on_blocking(self.is_blocking)

    # ---- locks

    def is_free(self, *locks: TracedLock) -> bool:
        """Wait until each lock has been free. Returns False if one stays taken while a directory is dragging."""
        for lock in locks:
            while not lock.acquire(timeout=CHECK_MS / 1000):
                if self.is_dragging:
                    return False
            lock.release()
        return True

    def holds_up(self, lock: TracedLock) -> bool:
        """Whether the thread that has this lock is making a dragging call, or waits behind one. This does not wait."""
        if not self.is_dragging or (holder := lock.holder()) is None:
            return False
        first = first_in_line(holder)
        with self.changed:
            return any(call.directory and call.thread == first for call in self._calls.values())

    def when_free(self, path: str, work: Work, *locks: TracedLock) -> None:
        """Do work that will take these locks: here, or later in the directory at `path` if a dragging call keeps one.

        All work with the same first lock is done in order, and waits for no other lock.
        """
        if locks[0] not in self.deferred and self.is_free(*locks):
            work()
            return
        with self.changed:
            queue = self.deferred.setdefault(locks[0], deque())
            queue.append((work, locks))
            if len(queue) == 1:
                self[path].submit(Lane.RETRY, partial(self._do_deferred, self[path], queue))

    def _do_deferred(self, directory: LogDir, queue: _Deferred) -> None:
        work, locks = queue[0]
        if is_done := self.is_free(*locks):
            run_logged(work, f"the deferred work of {directory.path}")
        with self.changed:
            if is_done:
                queue.popleft()
            if queue:
                directory.submit(Lane.RETRY, partial(self._do_deferred, directory, queue))  # after the other queues
            else:
                del self.deferred[locks[0]]

    # ---- checks

    def check(self) -> float:
        with self.changed:
            self._age_calls()
            self.is_dragging = any(call.directory for call in self._calls.values())
            self.dragging_checks += self.is_dragging
            self._blockers = set()
        for crew in self.crews:
            crew(self.block if self.is_dragging else None)
        with self.changed:
            for call in self._calls.values():
                call.blocks &= call.thread in self._blockers
            self._publish()
            self.changed.notify_all()
            has_changed, self._has_changed = self._has_changed, False
        if has_changed:
            self.on_change()
        is_amiss = self.is_dragging or self.is_blocking
        if is_amiss or self._was_amiss:
            for listener in self.listeners:
                listener()
        self._was_amiss = is_amiss
        return CHECK_MS

    def _age_calls(self) -> None:
        known, self._calls = self._calls, {}
        awaited = AWAITED.union(filter(None, (each.awaited_thread() for each in self.directories)))
        in_the_way = set(map(first_in_line, awaited))
        for key, (function, target, thread, is_read) in CALLS.copy().items():
            if key in self._earlier:
                continue
            call = self._calls[key] = known.get(key) or _Call(thread, getattr(function, "__name__", "a call"), is_read)
            call.age_ms += CHECK_MS
            if thread in awaited:
                call.waited_ms = call.age_ms
            else:
                call.waited_ms = min(call.waited_ms + CHECK_MS, call.age_ms) if thread in in_the_way else 0
            if call.age_ms == DRAGGING_MS:
                call.path = path_of(target)
                owners = (each for each in self.directories if (call.path + os.sep).startswith(each.prefixes))
                call.directory = next(owners, None) if key in CALLS else None  # or the descriptor may be another's
                call.is_read |= call.directory is not None and thread in call.directory.readers
        for directory in self.directories:
            if directory.state.is_blocked:
                directory.prolong_block()

    def block(self, threads: Collection[int | None]) -> None:
        """Mark as blocked the directories in whose calls these threads hang, or behind whose calls they wait.

        This is a `Block`. A thread that neither makes a dragging call nor waits behind one is merely busy, and blocks
        none.
        """
        with self.changed:
            self._blockers.update(first_in_line(thread) for thread in threads if thread is not None)
            for call in self._calls.values():
                call.blocks |= call.directory is not None and call.thread in self._blockers
            self._publish()

    def _publish(self) -> None:
        for directory in self.directories:
            before = directory.state
            calls = [call for call in self._calls.values() if call.directory is directory]
            if not (calls or before.dragging_ms):
                continue
            self._set_state(directory, calls)
            state = directory.state
            if state.is_blocked and not before.is_blocked:
                logger.warning(
                    "log directory %s does not respond, so its requests wait: %s", directory.path, state.worst_call
                )
            if state.is_stalled and not before.is_stalled:
                logger.error("log directory %s is stalled: %s", directory.path, state.worst_call)
            if (before.is_blocked or before.is_stalled) and not (state.is_blocked or state.is_stalled):
                logger.info("log directory %s responds again", directory.path)

    def _set_state(self, directory: LogDir, calls: list[_Call]) -> None:
        worst = max(calls, key=lambda call: (call.waited_ms, call.age_ms), default=None)
        waited_ms = 0 if worst is None else worst.waited_ms
        directory.update(
            dragging_ms=max((call.age_ms for call in calls), default=0),
            worst_call="" if worst is None else f"{worst.name} of {worst.path} has lasted {worst.age_ms} ms",
            waited_ms=waited_ms,
            hung_reads=sum(call.is_read and call.waited_ms >= HUNG_MS for call in calls),
            is_blocked=any(call.blocks for call in calls),
            is_stalled=waited_ms >= max(self._timeout_ms, 1),
        )
