"""Which thread runs a processor's event loop, and how another takes over from one that is stuck.

The holder of the baton owns the loop and its connections. For work that may wait for a disk it *leaves*: it touches
none of that state until it has *come back*. While it is away the baton can be seized and given to a new thread. The old
one finishes its work as a handler thread would, and then unwinds with `Replaced`.

While the loop waits for its sockets, the thread of another processor may borrow that state for work that cannot block.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import TypeVar

A = TypeVar("A")
T = TypeVar("T")


class Replaced(SystemExit):
    """Ends a thread that has lost the baton. It is a `SystemExit`, which asyncio lets through."""


class Baton:
    """The right to run a processor's event loop, which another thread can seize while its holder is away.

    Of a thread that comes back and one that seizes, only one can pop the entry of `away`.
    """

    __slots__ = ("_checks", "_seen", "absences", "awake", "away", "holder", "steps")

    def __init__(self) -> None:
        self.holder = 0
        self.away: dict[int, object] = {}
        """The holder's id while it is away, and what it has taken along."""
        self.awake = threading.Lock()
        """It is held, except while the loop waits for its sockets. Whoever acquires it then has borrowed the state."""
        self.awake.acquire()
        self.absences = 0
        self.steps: deque[Callable[[], None]] = deque()
        """What the handler of a group has left for the rest of the turn."""
        self._seen = self._checks = 0

    def run(self, work: Callable[[A], T], argument: A) -> T:
        """Call `work(argument)`, and let the baton be seized meanwhile. Raises `Replaced` if it was."""
        me, away = threading.get_ident(), self.away
        self.absences += 1
        away[me] = True
        try:
            return work(argument)
        finally:
            if away.pop(me, None) is None:
                raise Replaced

    def checks_away(self) -> int:
        """For one observer: at how many of its earlier calls the holder was away for the same work."""
        seen, self._seen = self._seen, self.absences if self.away else -1
        self._checks = self._checks + 1 if self.away and seen == self._seen else 0
        return self._checks

    def seize(self) -> tuple[int, object] | None:
        """Take the baton from a holder that is away. Returns the holder and what it took along; None if it is back."""
        holder, self.holder = self.holder, 0  # first, or it might take itself for back
        taken = self.away.pop(holder, None)
        if taken is None:
            self.holder = holder
            return None
        return holder, taken
