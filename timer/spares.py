"""Spare threads for a pool whose own are all stuck."""

from __future__ import annotations

from typing import Final

MAX_SPARES: Final = 32
"""Of one pool or event loop."""


class Spares:
    """The pool counts the work that its threads take in `taken`. Lock-free: any change of it is progress."""

    __slots__ = ("_seen", "count", "taken")

    def __init__(self) -> None:
        self.taken = 0
        self.count = 0
        self._seen: int | None = None

    def needed(self, size: int, *, is_slow: bool, has_waiting: bool) -> int:
        """How many a pool of `size` should have now: it doubles whenever work has waited from one check to the next."""
        seen, self._seen = self._seen, self.taken if has_waiting and is_slow else None
        if not is_slow:
            return 0
        return min(2 * self.count + size, MAX_SPARES) if has_waiting and seen == self.taken else self.count
