"""The offsets that a log should have records for and does not, each range with its cause."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import NamedTuple

from odradek.log.files.damage_file import Damage


class LossCause(Enum):
    DAMAGE = auto()
    """Proven, and stored in `damaged-offsets`. Reads fail there until a repair."""
    UNFLUSHED = auto()
    """Recovery found a gap between segments that were not flushed: a loss of power may have kept a segment without
    the end of the one before. A replica that can fetch the offsets again truncates there. Only the first is known."""
    SHRUNK = auto()
    """A gap between the segments of a log that has lost bytes since its clean stop. Other replicas tell which gap."""
    UNEXPLAINED = auto()
    """A gap between segments, found at a start, for which no compaction is recorded. Other replicas tell what it is."""
    TAIL = auto()
    """Loading found that the log ends before records that had been flushed. Only the first offset is known."""


class Missing(NamedTuple):
    cause: LossCause
    offsets: range
    damage: Damage | None = None


class MissingRanges(tuple[Missing, ...]):
    """The ranges of offsets that a log lacks, each with its cause. A healthy log has none."""

    __slots__ = ()

    def of(self, *causes: LossCause) -> list[range]:
        return [each.offsets for each in self if each.cause in causes]


NOTHING_MISSING = MissingRanges()
GAPS = LossCause.SHRUNK, LossCause.UNEXPLAINED
"""The causes that a comparison with the other replicas turns into damage, or drops."""


def overlaps(offsets: range, others: Iterable[range]) -> bool:
    return any(each.start < offsets.stop and offsets.start < each.stop for each in others)
