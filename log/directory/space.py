"""The free space of a log directory's file system, and who may use how much of its reserve. Sizes are in bytes."""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple

AUTOMATIC: Final = -1
_MIB: Final = 1 << 20
_LARGEST_DEFAULT: Final = 256 * _MIB
_TIGHT_BYTES: Final = 1024 * _MIB


class Claim(Enum):
    """A kind of write, with the share of the reserve that it leaves.

    Checkpoints, deletions, rebalances and the ends of transactions may use all.
    """

    GROWTH = 1.0
    CATCH_UP = 0.75
    """A follower copies although its partition can commit without it."""
    REWRITE = 0.5
    """Compaction or a repair writes segments that will replace others, or a producer's write reaches the reserve."""
    COMMIT = 0.25
    """A follower copies records that cannot be committed without it."""
    OFFSETS = 0.2
    """A coordinator stores offsets, or begins a transaction."""
    UPKEEP = 0.1
    """A coordinator's log is compacted, or copied by a follower that it cannot do without."""


def reserve_of(total: int, configured: int) -> int:
    """Return the configured reserve, or else 5% of the file system, within 16 and 256 MiB, but at most 10%."""
    if configured != AUTOMATIC:
        return configured
    return min(max(total // 20, 16 * _MIB), _LARGEST_DEFAULT, total // 10)


class Space(NamedTuple):
    """The free bytes and the reserve of a log directory.

    A directory whose space is unknown has no reserve, and without a reserve nothing is refused.
    """

    free: int = 0
    reserve: int = 0

    @property
    def headroom(self) -> int:
        return self.free - self.reserve

    @property
    def core(self) -> int:
        """The reserve as the coordinators' limits count it. A larger one is no reason to stop them sooner."""
        return min(self.reserve, _LARGEST_DEFAULT)

    @property
    def resumes_at(self) -> int:
        """The free bytes at which a full directory stops being full."""
        return self.reserve + min(self.reserve // 2, _TIGHT_BYTES)

    @property
    def is_tight(self) -> bool:
        """Whether writes could reach the reserve between two samples, and must therefore be counted."""
        return self.reserve > 0 and self.headroom < _TIGHT_BYTES

    def is_full(self, *, was_full: bool) -> bool:
        return self.reserve > 0 and self.free < (self.resumes_at if was_full else self.reserve)

    def is_exhausted(self, *, was_exhausted: bool) -> bool:
        return self.core > 0 and self.free < self.core * (Claim.COMMIT if was_exhausted else Claim.OFFSETS).value

    def spare(self, claim: Claim) -> int:
        return self.free - int((self.core if claim in (Claim.OFFSETS, Claim.UPKEEP) else self.reserve) * claim.value)

    def allows(self, claim: Claim, size: int = 0) -> bool:
        return not self.reserve or size <= self.spare(claim)


UNKNOWN: Final = Space()
