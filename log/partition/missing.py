"""The offsets that a log should have records for and does not, each range with its cause."""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum, auto
from typing import NamedTuple

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError
from odradek.log.files.damage_file import Damage
from odradek.log.partition.local.access import LogAccess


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


class LogLosses:
    """The missing ranges of one log, as a whole and by cause."""

    __slots__ = ("_access", "missing")

    def __init__(self, access: LogAccess) -> None:
        self._access = access
        self.missing = NOTHING_MISSING
        """Lock-free: replaced as a whole, under `files_lock`."""

    @property
    def damage(self) -> tuple[Damage, ...]:
        """A view of `missing`; see `damage.py`."""
        return tuple(each.damage for each in self.missing if each.damage is not None)

    @damage.setter
    def damage(self, found: tuple[Damage, ...]) -> None:
        self._set_missing(LossCause.DAMAGE, [(range(each.first_offset, each.last_offset + 1), each) for each in found])

    @property
    def gap_offset(self) -> int | None:
        """A view of `missing`: where recovery found offsets missing between segments that were not flushed."""
        return next((each.start for each in self.missing.of(LossCause.UNFLUSHED)), None) if self.missing else None

    @gap_offset.setter
    def gap_offset(self, offset: int | None) -> None:
        self._set_missing(LossCause.UNFLUSHED, [] if offset is None else [(range(offset, offset + 1), None)])

    @property
    def is_shortened(self) -> bool:
        """A view of `missing`: whether loading found that records which had been flushed are gone."""
        return bool(self.missing.of(LossCause.TAIL))

    @is_shortened.setter
    def is_shortened(self, value: bool) -> None:
        end = self._access.local.log_end_offset
        self._set_missing(LossCause.TAIL, [(range(end, end + 1), None)] if value else [])

    def _set_missing(self, cause: LossCause, found: list[tuple[range, Damage | None]]) -> None:
        if found or self.missing.of(cause):
            with self._access.files_lock:
                others = (each for each in self.missing if each.cause is not cause)
                self.missing = MissingRanges((*others, *(Missing(cause, *each) for each in found)))

    def readable_until(self, offset: int, *, is_committed: bool) -> int:
        """Where damage ends a read from `offset`. Raises `CorruptRecordError` if that is at once."""
        stop = MAX_INT64
        for each in self.damage:
            if offset <= each.last_offset:
                hides_aborts = is_committed and each.undecided_from >= 0
                stop = min(stop, each.undecided_from if hides_aborts else each.first_offset)
                if stop <= offset:
                    raise CorruptRecordError(f"{self._access.local.topic_partition} is damaged at {each}")
        return stop
