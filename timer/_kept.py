"""Operations that are kept from one wait to the next, as a fetcher's is.

Such an operation needs no watch keys: whoever changes what it waits for makes it due. It also keeps its entry in the
timing wheel when it completes. If the entry comes up during a later wait, it moves on to that wait's deadline. So an
operation that completes a thousand times a second uses the timer only once in each timeout.

Everything here is lock-free. Only one thread can take an operation out of `waiting`, and that thread completes it.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Hashable, Sequence
from typing import Any, Final

from odradek.timer.purgatory import DelayedOperation, Purgatory

logger = logging.getLogger("timer.purgatory")

_NEVER: Final = 1 << 62


class KeptOperation(DelayedOperation):
    """`is_completed` is true whenever it does not wait. A wait may end early, if a check of the last one comes late."""

    def __init__(self, purgatory: KeptPurgatory) -> None:
        super().__init__(0)
        self.is_completed = True
        self.purgatory = purgatory
        self._keys: Sequence[Hashable] = ()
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
        """This is called once for each wait."""
        raise NotImplementedError

    def wait(self, timeout_ms: int, keys: Sequence[Hashable] = ()) -> None:
        """Begin a wait, which a check of one of the `keys` can end too. The caller then looks once more."""
        purgatory = self.purgatory
        until_ms = self._until_ms = purgatory.now_ms() + timeout_ms
        self._keys, self.is_completed = keys, False
        for key in keys:
            purgatory.watch(self, key)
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
        if self._keys:
            self.purgatory.unwatch(self, self._keys)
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
        """The timer's thread and that of a new wait may both be here. The earlier deadline wins."""
        while True:
            until_ms = self._timer_ms = self._until_ms
            self.delay_ms = until_ms - self.purgatory.now_ms()
            self.purgatory.timer.add(self)
            if self._until_ms >= until_ms:
                return


class KeptPurgatory(Purgatory[DelayedOperation]):
    """A check of any key also checks the kept operations that are due."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        self.waiting: dict[KeptOperation, bool] = {}
        self._due: dict[KeptOperation, None] = {}
        self._is_check_queued = False
        super().__init__(*arguments, **options)
        self.now_ms = self.timer.clock.monotonic_ms

    def make_due(self, operation: KeptOperation, actions: deque[Callable[[], object]]) -> None:
        """The caller may hold any lock, so the check joins the `actions` that are run where none is held."""
        self._due[operation] = None
        if not self._is_check_queued:
            self._is_check_queued = True
            actions.append(self._check_queued)

    def _check_queued(self) -> None:
        self._is_check_queued = False
        if self._due:
            self.check_due()

    def check_due(self) -> int:
        """They are taken one by one, so that another thread gets the rest if a disk stops this one."""
        due, completed = self._due, 0
        for operation in list(due):
            if due.pop(operation, True) is None:
                try:
                    completed += operation.try_complete()
                except Exception:
                    logger.exception("checking a waiting %s failed", self.name)
        return completed

    def check_and_complete(self, key: Hashable) -> int:
        completed = self.check_due() if self._due else 0
        return completed + super().check_and_complete(key) if key in self._lists.lists else completed

    def unwatch(self, operation: KeptOperation, keys: Sequence[Hashable]) -> None:
        with self._lists.lock:
            for key in keys:
                self._lists.discard(key, (operation,))

    @property
    def watched(self) -> int:
        return super().watched + sum(each.width for each in list(self.waiting))

    @property
    def num_delayed(self) -> int:
        """The timer also has kept operations that do not wait."""
        with self._lists.lock:
            lists = [list(each) if isinstance(each, dict) else [each] for each in self._lists.lists.values()]
        return len({each for watched in lists for each in watched if not each.is_completed}.union(list(self.waiting)))
