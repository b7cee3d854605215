"""What the copier needs of a source and of a target. Topics always have their names at the source."""

from __future__ import annotations

from collections.abc import Collection, Generator, Mapping, Sequence
from typing import NamedTuple, Protocol

from odradek.log.topic_partition import TopicPartition


class TopicFailure(NamedTuple):
    """Why one topic cannot be copied. The others go on."""

    topic: str
    reason: str


class SourceTopic(NamedTuple):
    """A topic at one moment. The sequences are indexed by partition."""

    name: str
    topic_id: bytes
    starts: Sequence[int]
    ends: Sequence[int]
    """The last stable offsets."""
    is_compacted: bool = False
    tombstone_ms: int | None = None
    """How long tombstones stay, or None if the source cleans none."""
    retaken_ms: int = 0
    """For a source that is a copy itself: when it was last taken afresh, without the tombstones cleaned until then."""


class Piece(NamedTuple):
    """The offsets of a partition from `first` up to `end`, as whole batches of magic 2 that name their own offsets.

    The batches have no producer id and no leader epoch. An empty batch stands for each gap, or for the last 2^31 of its
    offsets.
    """

    partition: TopicPartition
    first: int
    """The target's end before this piece."""
    end: int
    data: bytearray
    last: BatchMark | None = None
    """The last batch, unless that is empty."""


class BatchMark(NamedTuple):
    """What identifies a copied batch."""

    base_offset: int
    end: int
    record_count: int
    max_timestamp: int
    checksum: int


class Tail(NamedTuple):
    """How far a partition of the target has got. It holds nothing if `start` equals `end`."""

    start: int = 0
    end: int = 0
    last: BatchMark | None = None
    """The last batch with records. If it ends before `end`, empty batches or markers follow it."""
    complete_ms: int = 0
    """A time at which the copy lacked nothing of the source, or had not begun. An earlier time is always safe."""
    checked_end: int = 0
    """If known, an offset beyond `end` below which the source had no further records."""


class Committed(NamedTuple):
    """The committed records that one read has found, in the form of a `Piece`. They begin and end with records."""

    partition: TopicPartition
    position: int
    """The offset at which to read on."""
    data: bytearray
    base_offset: int = -1
    last: BatchMark | None = None
    """None if there are no records."""
    is_cleaned: bool = False
    """Whether compaction may have removed records from what was read."""


class Staleness(NamedTuple):
    """Why a partition has to be taken afresh."""

    problem: str
    is_rewritten: bool = False
    """Whether the source has lost or replaced records that were copied."""


class Source(Protocol):
    """Its methods raise CommandError, ApiError, OSError or StoreError only for what concerns all topics."""

    def describe(self, names: Collection[str]) -> list[SourceTopic | TopicFailure]:
        """The topics as they are now."""

    def read(
        self, ranges: Mapping[TopicPartition, range], dropped: Collection[str], *, is_probe: bool = False
    ) -> Generator[Sequence[Committed | TopicFailure], None, None]:
        """The records at these offsets, a few megabytes at a time, with each partition at most once in a sequence.

        A partition whose next offset is out of range just ends early. The caller adds to `dropped` the topics that it
        no longer wants. `is_probe` says that each range is about one batch.
        """


class Target(Protocol):
    """Its methods raise like those of `Source`."""

    keeps_earlier_copies: bool
    """Whether `discard` loses nothing, so that a source that does not continue its copy is simply taken afresh."""

    def prepare(self, topics: Sequence[SourceTopic]) -> dict[str, Sequence[Tail] | TopicFailure]:
        """Create the topics and partitions that are missing, and return the tails by partition.

        A topic fails if it has other records, or is the copy of another topic id.
        """

    def discard(self, topic: SourceTopic, partitions: Mapping[int, Staleness]) -> None:
        """Forget at least these partitions' records. `prepare` is called next."""

    def as_source(self) -> Source:
        """What has been flushed, for reading it back."""

    def move_starts(self, starts: Mapping[TopicPartition, int]) -> list[TopicFailure]:
        """Delete the records below these offsets. A partition that holds nothing then also ends there."""

    def write(self, pieces: Sequence[Piece]) -> list[TopicFailure]:
        """Append the pieces, of which each has another partition. It waits only while too much is under way.

        The failures may be those of earlier calls.
        """

    def flush(self) -> list[TopicFailure]:
        """Wait until all that was written is durable."""
