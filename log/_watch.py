"""Looks at the system calls in progress, and sets the state of each log directory: see `_directory.py`.

Time is counted in checks, so a process that was suspended finds nothing slow when it resumes.
"""

from __future__ import annotations

import logging
import os
import threading
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from odradek.log._directory import CHECK_MS, HUNG_MS, SLOW_MS, Directory, Locks, State, Work
from odradek.log._disk import AWAITED, CALLS, Block, path_of
from odradek.timer.worker import Worker, Workers

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("log.management.manager")


@dataclass(slots=True)
class _Call:
    thread: int
    name: str
    age_ms: int = -CHECK_MS
    waited_ms: int = 0
    """For how much of that a client or a follower has waited."""
    path: str = ""
    directory: Directory | None = None
    """Set once the call is slow."""
    stuck: set[int | None] = field(default_factory=set)
    """The threads of event loops and handler pools that wait for it."""

    @property
    def is_read(self) -> bool:
        return "read" in self.name or "send" in self.name


class DiskWatch:
    """The log directories of a broker, by path. Until `start`, none is ever slow.

    Thread-safe. The flags are lock-free.
    """

    def __init__(self, clock: Clock) -> None:
        self.is_blocking = False
        """Whether a directory is blocked or has a late attempt: all that the healthy path looks at."""
        self.is_slow = False
        self.slow_checks = 0
        """How many checks have found a directory slow. Work that sees this change may have waited for a disk."""
        self.has_several = False
        self.directories: list[Directory] = []
        """Those that are watched."""
        self.crews: list[Callable[[Block | None], None]] = []
        """Called at every check, with None while no directory is slow. They replace stuck threads and must not wait."""
        self.listeners: list[Work] = []
        """Called after each check that finds something amiss, and after the next one. They must not wait."""
        self.clock = clock
        self.changed = threading.Condition()
        self.deferred: dict[object, deque[tuple[Work, Locks]]] = {}
        self._by_path: dict[str, Directory] = {}
        self._timeout_ms = 0
        self._calls: dict[object, _Call] = {}
        self._earlier: set[object] = set()
        self._stuck: set[int | None] = set()
        self._was_amiss = False
        self._worker = Worker("log-dir-watch", self.check, clock)  # not of `Workers`, whose after-step may block

    def __getitem__(self, path: str) -> Directory:
        return self._by_path.get(path) or self._by_path.setdefault(path, Directory(path, self))

    def of(self, partition_directory: str) -> Directory:
        """The log directory that has this one."""
        return self[partition_directory.rpartition(os.sep)[0]]

    def watch(self, paths: Iterable[str], timeout_ms: int, workers: Workers | None = None) -> None:
        """From now on `check` looks at these, and their work runs on their own threads."""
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
        self.drain()

    def fail(self, path: str) -> bool:
        """Returns False if the directory had failed already."""
        with self.changed:
            directory = self[path]
            before, directory.state = directory.state, directory.state._replace(has_failed=True)
        return not before.has_failed

    @property
    def has_hung_call(self) -> bool:
        """Whether a call has lasted the timeout, although perhaps nobody waits for it."""
        return any(each.state.slow_ms >= max(self._timeout_ms, 1) for each in self.directories)

    def troubles(self, *, are_stalled: bool) -> list[str]:
        """The stalled directories, or those that are only blocked, each with its call."""
        states = ((each.path, each.state) for each in self.directories)
        wanted = ((path, it) for path, it in states if it.is_stalled == are_stalled and (are_stalled or it.is_blocked))
        return [f"{path}: {state.slowest}" for path, state in wanted]

    def late_in(self, key: Hashable) -> Directory | None:
        """The directory that has yet to do an attempt with this key."""
        for directory in self.directories:
            if key in directory.late_keys:
                return directory
        return None

    def is_free(self, *locks: threading.RLock) -> bool:
        """Wait until each lock has been free; False if one stays taken while a directory is slow."""
        for lock in locks:
            while not lock.acquire(timeout=CHECK_MS / 1000):
                if self.is_slow:
                    return False
            lock.release()
        return True

    def refresh(self) -> None:
        self.is_blocking = any(each.state.is_blocked or each.late_attempts for each in self.directories)

    # ---- checks

    def check(self) -> float:
        with self.changed:
            self._age_calls()
            self.is_slow = any(call.directory for call in self._calls.values())
            self.slow_checks += self.is_slow
            self._stuck = set()
        for crew in self.crews:
            crew(self.block if self.is_slow else None)
        with self.changed:
            for call in self._calls.values():
                call.stuck &= self._stuck
            self._publish()
            self.changed.notify_all()
        is_amiss = self.is_slow or self.is_blocking
        if is_amiss or self._was_amiss:
            for listener in self.listeners:
                listener()
        self._was_amiss = is_amiss
        return CHECK_MS

    def _age_calls(self) -> None:
        known, self._calls = self._calls, {}
        for key, (function, target, thread) in CALLS.copy().items():
            if key in self._earlier:
                continue
            call = self._calls[key] = known.get(key) or _Call(thread, getattr(function, "__name__", "a call"))
            call.age_ms += CHECK_MS
            if thread in AWAITED or (call.directory is not None and call.directory.waits_for(thread)):
                call.waited_ms = call.age_ms
            else:
                call.waited_ms = call.waited_ms + CHECK_MS if call.stuck else 0
            if call.age_ms == SLOW_MS:
                call.path = path_of(target)
                owners = (each for each in self.directories if (call.path + os.sep).startswith(each.prefixes))
                call.directory = next(owners, None) if key in CALLS else None  # or the descriptor may be another's
        for directory in self.directories:
            if directory.state.is_blocked:
                directory.note_blocked(is_new=False)

    def block(self, threads: Collection[int | None]) -> None:
        """A `Block`. A thread without a slow call of its own waits for a lock, and whose that is can only be guessed.

        A reader has no lock. A call that has blocked its directory for a while has got no new waiter since.
        """
        with self.changed:
            self._stuck.update(threads)
            slow = [
                call
                for call in self._calls.values()
                if call.directory and not (call.is_read and call.thread in call.directory.readers)
            ]
            own = [call for call in slow if call.thread in threads]
            for call in slow if own else ():  # a thread's own call replaces an earlier guess
                call.stuck = call.stuck.difference(each.thread for each in own) | ({call.thread} & set(threads))
            unexplained = set(threads).difference(*(call.stuck for call in slow))
            recent = [call for call in slow if call.thread in AWAITED and not (call.stuck and call.age_ms > HUNG_MS)]
            for call in own or recent or slow:
                call.stuck |= unexplained
            self._publish()

    def _publish(self) -> None:
        for directory in self.directories:
            before = directory.state
            calls = [call for call in self._calls.values() if call.directory is directory]
            if not (calls or before.slow_ms):
                continue
            state = directory.state = self._state_of(calls, has_failed=before.has_failed)
            if state.is_blocked and not before.is_blocked:
                directory.note_blocked(is_new=True)
                logger.warning(
                    "log directory %s does not respond, so its requests wait: %s", directory.path, state.slowest
                )
            if state.is_stalled and not before.is_stalled:
                logger.error("log directory %s is stalled: %s", directory.path, state.slowest)
            if (before.is_blocked or before.is_stalled) and not (state.is_blocked or state.is_stalled):
                logger.info("log directory %s responds again", directory.path)
        self.refresh()

    def _state_of(self, calls: list[_Call], *, has_failed: bool) -> State:
        if not calls:
            return State(has_failed=has_failed)
        worst = max(calls, key=lambda call: (call.waited_ms, call.age_ms))
        return State(
            slow_ms=max(call.age_ms for call in calls),
            slowest=f"{worst.name} of {worst.path} has lasted {worst.age_ms} ms",
            waited_ms=worst.waited_ms,
            hung_reads=sum(call.is_read and call.waited_ms >= HUNG_MS for call in calls),
            is_blocked=any(call.stuck for call in calls),
            is_stalled=worst.waited_ms >= max(self._timeout_ms, 1),
            has_failed=has_failed,
        )
