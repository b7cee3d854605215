"""A lock that shows who waits for it and who holds it.

Each lock that a thread may hold during a call on a log directory is such a lock. So when a thread is stuck, the watch
over the directories can follow the locks to the call that has stopped it.
"""

from __future__ import annotations

import re
import threading
from _thread import RLock
from collections.abc import Callable, Iterator
from contextlib import contextmanager

_OWNER = re.compile(r"\bowner=(\d+)")

WAITS: dict[int, Callable[[], int | None]] = {}
"""For each waiting thread of this process, a function that names the thread that it waits for.

Lock-free: each thread adds and removes its own entry.
"""


@contextmanager
def waiting_for(holder: Callable[[], int | None]) -> Iterator[None]:
    """Record a wait of the calling thread. A wait for another thread's work needs this even if no lock is involved."""
    WAITS[me := threading.get_ident()] = holder
    try:
        yield
    finally:
        WAITS.pop(me, None)


class TracedLock(RLock):  # type: ignore[misc]  # only the type stubs declare the base class final
    """A reentrant lock. `with` and `take` record a wait. `acquire` does not, so it is for attempts that give up."""

    __slots__ = ()

    def __enter__(self) -> bool:  # type: ignore[override]
        return self.acquire(False) or self.take()

    def take(self, timeout_s: float = -1) -> bool:
        """Acquire the lock, and return False if the timeout passes first."""
        with waiting_for(self.holder):
            return self.acquire(timeout=timeout_s)

    def holder(self) -> int | None:
        """The id of the thread that holds the lock. The interpreter keeps that id, but shows it only in the `repr`."""
        found = _OWNER.search(repr(self))
        return (int(found[1]) or None) if found else None


def first_in_line(thread: int) -> int:
    """The thread that keeps this one waiting, through any number of locks. That is the thread itself if none does."""
    seen = {thread}
    while (name := WAITS.get(thread)) is not None and (holder := name()) is not None and holder not in seen:
        seen.add(thread := holder)
    return thread
