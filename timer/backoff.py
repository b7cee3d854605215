"""A wait that doubles with each failure, up to a limit. The caller keeps the count or the last wait, and waits."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Generic, TypeVar

N = TypeVar("N", int, float)

_MAX_DOUBLINGS: Final = 63
"""A count of failures has no bound, but no limit is more than a 64-bit number."""


@dataclass(frozen=True, slots=True)
class Backoff(Generic[N]):
    """An exponential backoff from `first` up to `limit`.

    Both are in the caller's unit. No wait exceeds `limit`, not even the first.
    """

    first: N
    limit: N

    def after(self, failures: int) -> N:
        """The wait after so many failures in a row. It is `first` for one, or for none."""
        return min(self.first * (1 << min(max(failures - 1, 0), _MAX_DOUBLINGS)), self.limit)

    def following(self, last: N) -> N:
        """The wait that follows a wait of `last`. It is `first` if that was 0."""
        return min(max(2 * last, self.first), self.limit)
