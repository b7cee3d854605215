"""Operations that are reused from one wait to the next, as a fetcher's is.

Such an operation is watched by no keys at first. Whoever changes what it waits for makes it *due* for a key, under any
lock, and checks that key once it holds none. It also keeps its entry in the timing wheel when it completes. If the
entry comes up during a later wait, it moves on to that wait's deadline. So an operation that completes a thousand times
a second uses the timer only once in each timeout.

Only one thread can take an operation out of `waiting`, which needs no lock, and that thread completes it.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Hashable, Iterable
from typing import Any, Final

from odradek.timer.purgatory import DelayedOperation, Purgatory

logger = logging.getLogger("timer.reusable")

_NEVER: Final = 1 << 62
_PURGE_MS: Final = 1_000


class ReusableOperation(DelayedOperation):
    """A delayed operation that can wait many times.

    `is_completed` is true whenever it does not wait. A wait may end early, if a check of the last one comes late.
    """

    purgatory: ReusablePurgatory
    """That of its last wait."""

    def __init__(self) -> None:
        super().__init__(0)
        self.is_completed = True
        self.waits = 0
        self._until_ms = self._timer_ms = _NEVER

    @property
    def width(self) -> int:
        """How many things it watches."""
        return 1

    @property
    def owner(self) -> object:
        """Whom it waits for, to those who look through all waiting operations."""
        return None

    def is_ready(self) -> bool:
        """Whether the wait is over. Several threads may ask at once."""
        raise NotImplementedError

    def complete(self) -> None:
        """Do what follows the end of a wait. It is called once for each wait."""
        raise NotImplementedError

    def wait(self, purgatory: ReusablePurgatory, timeout_ms: int) -> None:
        """Begin a wait. The caller then looks once more."""
        self.purgatory = purgatory
        until_ms = self._until_ms = purgatory.now_ms() + timeout_ms
        self.waits += 1
        self.is_completed = False
        purgatory.waiting[self] = True
        if until_ms < self._timer_ms:
            self._set_timer()

    def try_complete(self) -> bool:
        return not self.is_completed and self.is_ready() and self.force_complete()

    def safe_try_complete(self) -> bool:
        return self.try_complete()

    def force_complete(self) -> bool:
        if not self.purgatory.waiting.pop(self, False):
            return False
        self.is_completed = True
        self.complete()
        return True

    def run(self) -> None:
        self._timer_ms = _NEVER
        if self in self.purgatory.waiting:
            if self.purgatory.now_ms() < self._until_ms:
                self._set_timer()
            elif self.force_complete():
                self.on_expiration()

    def _set_timer(self) -> None:
        """Put the operation into the timer for its current deadline.

        The timer's thread and that of a new wait may both be here. The earlier deadline wins.
        """
        while True:
            until_ms = self._timer_ms = self._until_ms
            self.delay_ms = until_ms - self.purgatory.now_ms()
            self.purgatory.timer.add(self)
            if self._until_ms >= until_ms:
                return


class ReusablePurgatory(Purgatory[DelayedOperation]):
    """A purgatory that also serves reusable operations.

    A check of a key also takes the reusable operations that are due for it, which are then due no more.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.waiting: dict[ReusableOperation, bool] = {}
        self.due: dict[Hashable, dict[ReusableOperation, int]] = {}
        """Each with the number of its wait. Looking for a key is lock-free."""
        self._due_lock = threading.Lock()
        self._purged_ms = 0
        super().__init__(*arguments, **options)
        self.now_ms = self.timer.clock.monotonic_ms

    def make_due(self, operation: ReusableOperation, key: Hashable) -> None:
        with self._due_lock:
            self.due.setdefault(key, {})[operation] = operation.waits

    def check_and_complete(self, key: Hashable) -> int:
        completed = 0
        if key in self.due:
            with self._due_lock:
                operations = self.due.pop(key, ())
            completed = self.check(operations)
        return completed + super().check_and_complete(key) if key in self._lists.lists else completed

    def check(self, operations: Iterable[ReusableOperation]) -> int:
        """Try to complete each of the operations. Returns how many this has completed."""
        completed = 0
        for operation in operations:
            try:
                completed += operation.try_complete()
            except Exception:
                logger.exception("checking a waiting %s failed", self.name)
        return completed

    def step(self, timeout_ms: float | None = 0) -> bool:
        """Run one round of the reaper, and also forget the waits that have ended while they were due."""
        advanced = super().step(timeout_ms)
        if self.due and self.now_ms() >= self._purged_ms + _PURGE_MS:
            self._purged_ms = self.now_ms()
            for key in list(self.due):
                with self._due_lock:
                    due = self.due.get(key, {})
                    for each in [each for each, at in due.items() if each.is_completed or each.waits != at]:
                        del due[each]
                    if not due:
                        self.due.pop(key, None)
        return advanced

    @property
    def watched(self) -> int:
        return super().watched + sum(each.width for each in list(self.waiting))

    @property
    def num_delayed(self) -> int:
        """Count the operations that wait. The timer also has reusable ones that do not."""
        with self._lists.lock:
            lists = [list(each) if isinstance(each, dict) else [each] for each in self._lists.lists.values()]
        return len({each for watched in lists for each in watched if not each.is_completed}.union(list(self.waiting)))
