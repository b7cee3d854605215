"""Tells whether a held request of a transactional id has been overtaken: see `transactions.py`."""

from __future__ import annotations

import threading
from weakref import WeakValueDictionary


class Round:
    is_over = False


class Rounds:
    """The current round of each id that has an unanswered request. It is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._current: WeakValueDictionary[str, Round] = WeakValueDictionary()

    def join(self, name: str) -> Round:
        with self._lock:
            return self._current.setdefault(name, Round())

    def begin(self, name: str) -> Round:
        with self._lock:
            if (last := self._current.get(name)) is not None:
                last.is_over = True
            begun = self._current[name] = Round()
            return begun
