"""A lock that shows who waits for it and who holds it.

Each lock that a thread may hold during a call on a log directory is such a lock. So when a thread is stuck, the watch
over the directories can follow the locks to the call that has stopped it.
"""

from __future__ import annotations

import re
import threading
from _thread import RLock

_OWNER = re.compile(r"\bowner=(\d+)")

WAITS: dict[int, TracedLock] = {}
"""The lock that each waiting thread of this process needs. Lock-free: each thread adds and removes its own entry."""


class TracedLock(RLock):  # type: ignore[misc]  # only the type stubs declare the base class final
    """A reentrant lock. `with` and `take` record a wait. `acquire` does not, so it is for attempts that give up."""

    __slots__ = ()

    def __enter__(self) -> bool:  # type: ignore[override]
        return self.acquire(False) or self.take()

    def take(self, timeout_s: float = -1) -> bool:
        """Acquire the lock, and return False if the timeout passes first."""
        WAITS[me := threading.get_ident()] = self
        try:
            return self.acquire(timeout=timeout_s)
        finally:
            WAITS.pop(me, None)

    def holder(self) -> int | None:
        """The id of the thread that holds the lock. The interpreter keeps that id, but shows it only in the `repr`."""
        found = _OWNER.search(repr(self))
        return (int(found[1]) or None) if found else None


def first_in_line(thread: int) -> int:
    """The thread that keeps this one waiting, through any number of locks. That is the thread itself if none does."""
    seen = {thread}
    while (lock := WAITS.get(thread)) is not None and (holder := lock.holder()) is not None and holder not in seen:
        seen.add(thread := holder)
    return thread
