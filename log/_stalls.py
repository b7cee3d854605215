"""Notices system calls that a log directory does not answer, and keeps the broker's threads away from it meanwhile.

| a directory is | while | effect |
|---|---|---|
| slow | a call on it has lasted `SLOW_MS` | background work queues for the directory; stuck threads are replaced |
| held | a slow call keeps a thread that serves requests waiting | requests leave it alone |
| stalled | a call has lasted the configured timeout | it gives up what other brokers can take over |

A slow call alone holds nothing: a flush of a large segment may take seconds beside healthy appends. Time is counted in
checks, so a process that was suspended finds nothing slow when it resumes.
"""

from __future__ import annotations

import logging
import os
import threading
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.log._disk import CALLS, path_of
from odradek.timer._relief import Crew
from odradek.timer.executor import ThreadExecutor
from odradek.timer.worker import Worker

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("log.management.manager")

CHECK_MS: Final = 100
SLOW_MS: Final = 200
_PATIENCE_MS: Final = 400
"""How long a call may have lasted before `attempt` stops waiting."""
MAX_LATE_KEYS: Final = 100_000
"""Of all late attempts of a directory together; see `has_room`."""
_DRAIN_MS: Final = 5_000
_REMEMBERED_HOLDS: Final = 64

Work = Callable[[], None]


@dataclass(slots=True)
class _Call:
    thread: int
    description: str = ""
    directory: str | None = None
    age_ms: int = 0
    is_holding: bool = False


class _Directory:
    def __init__(self, path: str, number: int) -> None:
        self.prefixes = (path + os.sep, os.path.realpath(path) + os.sep)
        self.control = ThreadExecutor(f"log-dir-{number}-control")
        self.background = ThreadExecutor(f"log-dir-{number}-background")
        self.late = 0
        """Attempts that were given up and have not finished."""
        self.late_keys = 0
        """Of all these together."""
        self.holds: deque[list[int]] = deque(maxlen=_REMEMBERED_HOLDS)
        """The end and the length of each."""


class DiskWatch:
    """Until `start`, nothing is ever slow and all work runs on the caller's thread.

    Thread-safe. The public attributes are lock-free: each is replaced as a whole.
    """

    def __init__(self, clock: Clock) -> None:
        self.slow: Mapping[str, int] = {}
        """For how many milliseconds the oldest call of each slow directory has lasted."""
        self.held: frozenset[str] = frozenset()
        self.stalled: frozenset[str] = frozenset()
        self.is_holding = False
        """Whether a directory is held or an attempt is late: all that the healthy path looks at."""
        self.slow_checks = 0
        """How many checks have found a directory slow. Work that sees this change may have waited for a disk."""
        self.has_several = False
        """Whether more than one directory is watched."""
        self.crews: list[Crew] = []
        self.listeners: list[Work] = []
        """Called after each check that finds something amiss, and after the next one. They must not block."""
        self._clock = clock
        self._timeout_ms = 0
        self._directories: dict[str, _Directory] = {}
        self._calls: dict[object, _Call] = {}
        self._earlier: set[object] = set()
        self._late: dict[Hashable, tuple[str, int]] = {}
        self._changed = threading.Condition()
        self._was_amiss = False
        self._worker = Worker("log-dir-watch", self.check, clock)  # not of `Workers`, whose after-step may block

    def watch(self, directories: Iterable[str], timeout_ms: int) -> None:
        """From now on `check` looks at these, and their work runs on their own threads."""
        self._directories = {path: _Directory(path, number) for number, path in enumerate(directories)}
        self._timeout_ms, self._earlier, self.has_several = timeout_ms, set(CALLS), len(self._directories) > 1

    def start(self) -> None:
        self._worker.start()

    def drain(self) -> None:
        """Let the directories' threads finish what is queued. From now on attempts run on the caller's thread."""
        for directory in self._directories.values():
            directory.control.shutdown(_DRAIN_MS)
            directory.background.shutdown(_DRAIN_MS)

    def shutdown(self) -> None:
        self._worker.stop()
        self.drain()

    # ---- checks

    def check(self) -> float:
        with self._changed:
            self._age_calls()
            self._publish()
            self.slow_checks += bool(self.slow)
            self._changed.notify_all()
        for crew in self.crews:
            crew(self.hold if self.slow else None)
        is_amiss = bool(self.slow) or self.is_holding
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
            call = self._calls[key] = known.get(key) or _Call(thread, age_ms=-CHECK_MS)
            call.age_ms += CHECK_MS
            if call.age_ms == SLOW_MS:
                path = path_of(target)
                call.description = f"{getattr(function, '__name__', 'a call')} of {path}"
                owners = (name for name, each in self._directories.items() if (path + os.sep).startswith(each.prefixes))
                call.directory = next(owners, None) if key in CALLS else None  # or the descriptor may be another's
        now = self._clock.monotonic_ms()
        for name in self.held:
            hold = self._directories[name].holds[-1]
            hold[:] = now, hold[1] + CHECK_MS

    def _publish(self) -> None:
        calls = sorted((call for call in self._calls.values() if call.directory), key=lambda call: call.age_ms)
        slow = {call.directory: call.age_ms for call in calls if call.directory}
        held = frozenset(call.directory for call in calls if call.directory and call.is_holding)
        stalled = frozenset(name for name, age_ms in slow.items() if age_ms >= self._timeout_ms)
        for name in held - self.held:
            self._directories[name].holds.append([self._clock.monotonic_ms(), slow[name]])
            logger.warning("log directory %s does not respond, so its requests wait: %s", name, self.describe(name))
        for name in stalled - self.stalled:
            logger.error("log directory %s is stalled: %s", name, self.describe(name))
        for name in (self.held | self.stalled) - held - stalled:
            logger.info("log directory %s responds again", name)
        self.slow, self.held, self.stalled = slow, held, stalled
        self.is_holding = bool(held or self._late)

    def hold(self, threads: Collection[int | None]) -> None:
        """These threads serve requests and are stuck: in slow calls of their own, or else behind those of others."""
        with self._changed:
            slow = [call for call in self._calls.values() if call.directory]
            for call in [each for each in slow if each.thread in threads] or slow:
                call.is_holding = True
            self._publish()

    def describe(self, directory: str) -> str:
        calls = [call for call in list(self._calls.values()) if call.directory == directory]
        oldest = max(calls, key=lambda call: call.age_ms, default=None)
        return "it has recovered" if oldest is None else f"{oldest.description} has lasted {oldest.age_ms} ms"

    def lost_ms(self, directory: str, window_ms: int) -> int:
        """For how long the directory may have kept readers waiting, in the holds that ended within the window."""
        found = self._directories.get(directory)
        if found is None or not (found.holds or self.slow):
            return 0
        since = self._clock.monotonic_ms() - window_ms
        return self.slow.get(directory, 0) + sum(length for end, length in list(found.holds) if end >= since)

    # ---- work

    def run(self, directory: str, work: Work) -> None:
        """Do background work: here, or on the directory's thread while that is slow."""
        if directory in self.slow:
            self._directories[directory].background.submit(work)
        else:
            work()

    def is_free(self, *locks: threading.RLock) -> bool:
        """Wait until each lock has been free; False if one stays taken while a directory is slow."""
        for lock in locks:
            while not lock.acquire(timeout=CHECK_MS / 1000):
                if self.slow:
                    return False
            lock.release()
        return True

    def when_free(self, work: Work, *locks: threading.RLock) -> None:
        """Do work that will take these locks: here, or on the thread of a directory whose slow call keeps one."""
        slow = None if self.is_free(*locks) else self.slow
        if not slow:
            work()
            return

        def later() -> None:
            for lock in locks:
                with lock:
                    pass
            work()

        self._directories[max(slow, key=slow.__getitem__)].background.submit(later)

    def responds(self, directory: str) -> bool:
        """Whether it is neither held nor stalled, and has no late attempt."""
        found = self._directories.get(directory)
        return found is None or not (found.late or directory in self.held or directory in self.stalled)

    def has_room(self, directory: str) -> bool:
        """For another late attempt. Whoever can make many must ask."""
        found = self._directories.get(directory)
        return found is None or found.late_keys < MAX_LATE_KEYS

    def attempt(self, directory: str, work: Work, keys: Collection[Hashable], then: Work | None = None) -> bool:
        """Have the directory's thread do `work` after all earlier attempts, and wait for it. Raises what it raises.

        Returns False if a slow call is in the way. The work is then done later and followed by `then`; until then
        `late_in` knows its `keys`.
        """
        found = self._directories.get(directory)
        if found is None or found.control.is_closed:
            work()
            return True
        outcome: list[Exception | None] = []
        given_up: list[bool] = []
        found.control.submit(partial(self._do, found, work, keys, then, outcome, given_up))
        began_ms = self._clock.monotonic_ms()
        with self._changed:
            while not outcome:
                waited_ms = self._clock.monotonic_ms() - began_ms
                is_slow = self.slow.get(directory, 0) >= _PATIENCE_MS and (found.late or waited_ms >= SLOW_MS)
                if is_slow or (self.slow and waited_ms >= 2 * _PATIENCE_MS):  # it may need another directory too
                    given_up.append(True)
                    found.late += 1
                    found.late_keys += len(keys)
                    self._count_late(directory, keys, 1)
                    return False
                self._clock.wait(self._changed, CHECK_MS)
        if outcome[0] is not None:
            raise outcome[0]
        return True

    def _do(
        self,
        directory: _Directory,
        work: Work,
        keys: Collection[Hashable],
        then: Work | None,
        outcome: list[Exception | None],
        given_up: list[bool],
    ) -> None:
        failure = None
        try:
            work()
        except Exception as error:
            failure = error
        with self._changed:
            outcome.append(failure)
            self._changed.notify_all()
            if not given_up:
                return
            directory.late -= 1
            directory.late_keys -= len(keys)
            self._count_late("", keys, -1)
        if failure is not None:
            raise failure
        if then is not None:
            then()

    def _count_late(self, directory: str, keys: Collection[Hashable], change: int) -> None:
        for key in keys:
            path, count = self._late.get(key, (directory, 0))
            if count + change:
                self._late[key] = path, count + change
            else:
                del self._late[key]
        self.is_holding = bool(self.held or self._late)

    def late_in(self, key: Hashable) -> str | None:
        """The directory that has yet to do an attempt with this key."""
        return self._late.get(key, (None,))[0]

    @property
    def late_count(self) -> int:
        return len(self._late)

    def late_keys(self, directory: str) -> list[Hashable]:
        with self._changed:
            return [key for key, (path, _) in self._late.items() if path == directory]
