"""The manifest of a partition: the only record of which offsets are in the store."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from operator import attrgetter
from typing import NamedTuple

from odradek.log.partition.leader_epoch import EpochEntry

UNCLAIMED = -1
"""The leader epoch of a manifest that a restore has written and no leader has taken over."""
NO_ABORT = -1


class Segment(NamedTuple):
    """The records from `base_offset` up to, but not including, `end_offset`. Its first batch may begin earlier."""

    name: str
    base_offset: int
    end_offset: int
    size: int
    """Bytes of its batches. It may have none."""
    max_timestamp: int
    """-1 if no record has a timestamp."""
    uploaded_ms: int
    stable_offset: int
    """Every transaction with records below this offset has its marker below `end_offset`."""
    first_aborted: int
    """The lowest first offset of the transactions with an abort marker in this segment, or `NO_ABORT`."""
    index_checksum: int
    snapshot_checksum: int
    last_offset: int = -1
    """Of its last batch, which this and `last_checksum` identify; -1 if it has none."""
    last_checksum: int = 0


class Page(NamedTuple):
    """An object that lists the segments after the previous page's, up to `end_offset`."""

    name: str
    end_offset: int
    checksum: int


_END = attrgetter("end_offset")


@dataclass(frozen=True)
class Manifest:
    """A partition's segments in the store.

    Each segment begins where the one before it ends, and ends above `log_start_offset`.
    """

    revision: int = 0
    leader_epoch: int = UNCLAIMED
    written_ms: int = 0
    """0 if a rebuild has replaced a lost manifest, and no leader has written it since."""
    log_start_offset: int = 0
    segments: tuple[Segment, ...] = ()
    epochs: tuple[EpochEntry, ...] = ()
    """The leader epochs of the records in `segments`."""
    pages: tuple[Page, ...] = ()
    was_cut: bool = False
    """Whether segments were ever dropped that a replica may have relied on."""
    high_watermark: int = 0
    """When it was written. This and what follows is for a restore."""
    partition_count: int = 1
    configs: Mapping[str, str] = field(default_factory=dict)

    @property
    def end_offset(self) -> int:
        """The offset at which the next upload begins."""
        return self.segments[-1].end_offset if self.segments else self.log_start_offset

    @property
    def stable_offset(self) -> int:
        """Where a `read_committed` read of the store alone ends."""
        return max(self.segments[-1].stable_offset if self.segments else 0, self.log_start_offset)

    @cached_property
    def size(self) -> int:
        return sum(segment.size for segment in self.segments)

    @property
    def names(self) -> set[str]:
        """The names of its segments."""
        return {segment.name for segment in self.segments}

    def position_of(self, offset: int) -> int:
        """The position in `segments` of the first segment that ends above `offset`."""
        return bisect_right(self.segments, offset, key=_END)

    def segment_at(self, offset: int) -> Segment | None:
        """The segment that holds `offset`; None below the log start offset and from the end offset on."""
        position = self.position_of(offset)
        return self.segments[position] if offset >= self.log_start_offset and position < len(self.segments) else None

    def starting_at(self, offset: int) -> Manifest:
        """Return it with a higher log start offset, and without the segments that lie wholly below that."""
        if offset <= self.log_start_offset:
            return self
        segments = self.segments[self.position_of(offset) :]
        pages = self.pages[bisect_right(self.pages, offset, key=_END) :]
        return replace(self, log_start_offset=offset, segments=segments, pages=pages).with_epochs(self.epochs)

    def ending_by(self, offset: int) -> Manifest:
        """Return it without the segments that end above `offset`."""
        segments = self.segments[: self.position_of(offset)]
        pages = self.pages[: bisect_right(self.pages, offset, key=_END)]
        return replace(self, segments=segments, pages=pages).with_epochs(self.epochs)

    def with_segment(self, segment: Segment, epochs: Sequence[EpochEntry]) -> Manifest:
        """With one more segment. Raises `ValueError` unless it begins at the end offset, or before the first offset."""
        is_next = segment.base_offset == self.end_offset or (
            not self.segments and segment.base_offset <= self.log_start_offset
        )
        if not is_next or segment.end_offset <= self.end_offset:
            raise ValueError(f"{segment} does not continue a manifest that ends at offset {self.end_offset}")
        return replace(self, segments=(*self.segments, segment)).with_epochs(epochs)

    def replacing(self, old: Segment, new: Segment) -> Manifest:
        """With another segment in place of `old`. The pages that list it or later ones will be rewritten."""
        segments = tuple(new if each == old else each for each in self.segments)
        return replace(self, segments=segments, pages=self.pages[: bisect_right(self.pages, old.base_offset, key=_END)])

    def filled_by(self, new: Segment, epochs: Sequence[EpochEntry]) -> Manifest:
        """With a segment for the offsets before the first one, or for those at the end of one that has none there."""
        start, position = min(self.log_start_offset, new.base_offset), self.position_of(new.end_offset)
        before = [*self.segments[:position]]
        if before:
            before[-1] = before[-1]._replace(end_offset=new.base_offset)
        segments = (*(each for each in before if each.end_offset > start), new, *self.segments[position:])
        pages = self.pages[: bisect_right(self.pages, new.base_offset, key=_END)]
        return replace(self, log_start_offset=start, segments=segments, pages=pages).with_epochs(epochs)

    def epochs_before(self, own: Sequence[EpochEntry]) -> list[EpochEntry]:
        """The epoch history of a log with these records, after the earlier part that only this manifest has."""
        earlier = [each for each in self.epochs if own and each.start_offset < own[0].start_offset]
        if not earlier or earlier[-1].epoch > own[0].epoch:
            return list(own)
        return [*earlier, *(each for each in own if each.epoch > earlier[-1].epoch)]

    def with_epochs(self, epochs: Sequence[EpochEntry]) -> Manifest:
        """With the part of a log's epoch history that covers the segments."""
        start, end = self.log_start_offset, self.end_offset
        first = max(bisect_right(epochs, start, key=attrgetter("start_offset")) - 1, 0)
        clipped = (EpochEntry(each.epoch, max(each.start_offset, start)) for each in epochs[first:])
        return replace(self, epochs=tuple(each for each in clipped if each.start_offset < end))
