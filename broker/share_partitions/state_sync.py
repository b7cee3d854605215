"""Keeps the stored state of one share partition in step with its leader: one read or write at a time.

Changes are numbered. Those made while a write is in progress share the next write. A change is never undone: if its
write fails, whoever waits for it gets an error and the write is repeated. Only a fenced leader gives up.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from threading import RLock, local
from typing import Protocol

from odradek.broker.coordinators.share.persister import (
    UNINITIALIZED,
    Done,
    Persister,
    ShareKey,
    StateChange,
    StoredState,
)
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.timer.lasting import Lasting
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.share_partitions.state_sync")

RETRY_MS = 500
_PATIENCE_MS = 2 * RETRY_MS
"""Failures for a shorter time are normal while the coordinator moves."""

_FATAL = {
    ErrorCode.FENCED_LEADER_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_STATE_EPOCH: ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.INVALID_REQUEST: ErrorCode.UNKNOWN_SERVER_ERROR,
}
"""The coordinator's errors that end the share partition, and what its consumers are told."""


class Synced(Protocol):
    """The share partition. All but `on_progress` are called with its lock held."""

    def on_loaded(self, stored: StoredState, is_replaced: bool) -> None:
        """Take over the state that was read. `is_replaced` says that it was reset or deleted since the last read.

        If this raises, the read is repeated.
        """

    def unstored(self, state_epoch: int, leader_epoch: int) -> StateChange:
        """All that has changed since the last successful write."""

    def on_progress(self) -> None:
        """Note that a read or a write has ended."""


class StateSync:
    """Reads and writes the stored state of one share partition, one operation at a time.

    Methods need the share partition's lock, except `run` and `stop`, which must be called without it.
    """

    def __init__(self, key: ShareKey, owner: Synced, lock: RLock, persister: Persister, scheduler: Scheduler) -> None:
        self._key = key
        self._owner = owner
        self._lock = lock
        self._persister = persister
        self._scheduler = scheduler
        self.changes = 0
        self.stored = 0
        """The number of the last change that is stored."""
        self.error: ApiError | None = None
        """Why the share partition has ended."""
        self.leader_epoch = UNINITIALIZED
        self._state_epoch = self._stored_start = UNINITIALIZED
        self._reads_wanted = self._reads_done = 0
        self._waiting: deque[tuple[int, Done]] = deque()
        self._is_busy = self._is_running = self._is_scheduled = False
        self._failures = Lasting[ShareKey](scheduler.clock.monotonic_ms, _PATIENCE_MS)

    @property
    def is_current(self) -> bool:
        """Whether records may be acquired: the state is loaded, and a new leader would start where this one did."""
        return self._reads_done == self._reads_wanted and self._stored_start != UNINITIALIZED

    @property
    def is_settled(self) -> bool:
        """Whether every change is stored."""
        return self.stored == self.changes

    def reload(self, leader_epoch: int) -> None:
        """Have the state read again, which also fences earlier leaders."""
        self.leader_epoch = leader_epoch
        self._reads_wanted += 1

    def distrust(self) -> None:
        """Have the next fetch read the state again. Lock-free: one read serves two calls that coincide."""
        if self._reads_wanted:
            self._reads_wanted += 1

    def next_change(self) -> int:
        """The number of a change that the caller is making."""
        self.changes += 1
        return self.changes

    def wait(self, on_done: Done) -> None:
        """Call back when the changes so far are stored; there must be some."""
        assert not self.is_settled
        self._waiting.append((self.changes, on_done))

    def run(self) -> None:
        """Start the next read or write. A loop rather than recursion, as a local coordinator calls back at once."""
        with self._lock:
            self._is_scheduled = False
            if self._is_running:
                return
            self._is_running = True
        try:
            while (call := self._next_call()) is not None:
                call()
        except BaseException:
            self._is_running = False
            raise

    def run_soon(self) -> None:
        """`run` on the scheduler, for the checks of waiting fetches: its callbacks start further checks."""
        if not self._is_busy and not self._is_scheduled and self._has_work:
            self._is_scheduled = True
            self.run_apart()

    def run_apart(self) -> None:
        """`run` on the scheduler, for a caller that must not wait for the lock."""
        self._scheduler.schedule_once("share-state-sync", self.run)

    def stop(self, error: ApiError) -> None:
        """Store nothing more, and fail whoever waits."""
        with self._lock:
            self.error = self.error or error
        self._finish(error)

    @property
    def _has_work(self) -> bool:
        return self.error is None and (self._reads_done != self._reads_wanted or not self.is_settled)

    def _next_call(self) -> Callable[[], None] | None:
        with self._lock:
            if self._is_busy or not self._has_work:
                self._is_running = False
                return None
            self._is_busy = True
            if self._reads_done != self._reads_wanted:
                on_read = partial(self._on_read, self._reads_wanted)
                return partial(self._persister.read, self._key, self.leader_epoch, on_read)
            change = self._owner.unstored(self._state_epoch, self.leader_epoch)
            on_written = partial(self._on_written, self.changes, change.start_offset)
            return partial(self._persister.write, self._key, change, on_written)

    def _on_read(self, number: int, result: StoredState | ApiError) -> None:
        if isinstance(result, ApiError):
            self._on_failure(result)
            return
        dropped: list[tuple[int, Done]] = []
        try:
            with self._lock:
                is_replaced = result.state_epoch != self._state_epoch or result.start_offset < self._stored_start
                before = self.changes
                self._owner.on_loaded(result, is_replaced)
                if is_replaced:
                    self.stored, dropped, self._waiting = before, list(self._waiting), deque()
                self._state_epoch, self._stored_start = result.state_epoch, result.start_offset
                self._reads_done, self._is_busy = number, False
                self._failures.end(self._key)
        except Exception as error:  # of the log, while it looks for the start offset
            self._on_failure(ApiError(error_of(error)[0], str(error)))
            return
        for _, on_done in dropped:
            on_done(ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "The offsets of the share group have been reset."))
        self._finish(None)

    def _on_written(self, change: int, start_offset: int, error: ApiError | None) -> None:
        if error is not None:
            self._on_failure(error)
            return
        with self._lock:
            self.stored, self._stored_start = change, start_offset
            self._is_busy = False
            self._failures.end(self._key)
        self._finish(None)

    def _on_failure(self, error: ApiError) -> None:
        if error.code in _FATAL:
            # A client can ask again and again for one that was never loaded.
            level = logging.INFO if self._reads_done else logging.DEBUG
            logger.log(level, "unloading share partition %s: %s", self._owner, error)
            self.stop(ApiError(_FATAL[error.code], str(error)))
            return
        is_searching = error.code is ErrorCode.OFFSET_NOT_AVAILABLE
        if not is_searching and self._failures.is_new(self._key):
            logger.warning("cannot load or store the state of share partition %s; retrying: %s", self._owner, error)
        self._scheduler.schedule_once("share-state-retry", self._retry, RETRY_MS)
        self._finish(ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE, str(error)))

    def _retry(self) -> None:
        with self._lock:
            self._is_busy = False
        self.run()

    def _finish(self, error: ApiError | None) -> None:
        """Call back those whose changes are stored or have failed, and start the next read or write.

        Waiting fetches come before the acknowledging member's next one, so that members take turns.
        """
        done = []
        with self._lock:
            while self._waiting and (error is not None or self._waiting[0][0] <= self.stored):
                done.append(self._waiting.popleft()[1])
        self._owner.on_progress()
        for on_done in done:
            on_done(error)
        self.run()


class SharedWrites(local):
    """Lets the acknowledgements that a thread makes within one block share their writes."""

    _postponed: dict[StateSync, None] | None = None

    def run(self, sync: StateSync) -> None:
        """`StateSync.run`: now, or at the end of this thread's block."""
        if self._postponed is None:
            sync.run()
        else:
            self._postponed[sync] = None

    @contextmanager
    def __call__(self, postponed: dict[StateSync, None] | None = None) -> Iterator[None]:
        """Postpone this thread's writes until the end of the block.

        `postponed` shows another thread what the block has yet to write.
        """
        postponed = self._postponed = {} if postponed is None else postponed
        try:
            yield
        finally:
            self._postponed = None
            for sync in postponed:
                sync.run()
            postponed.clear()
