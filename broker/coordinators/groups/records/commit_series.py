"""Commits of one group that differ only in their offsets and times, as those of a running consumer do."""

from __future__ import annotations

import re
import threading
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, Sequence
from itertools import repeat
from struct import Struct
from typing import Any, Final

from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_FIRST_READ: Final = threading.Lock()
_ALL_BITS: Final = re.compile(rb"\xff{8}")


class SeriesOffsets(Mapping[TopicPartition, OffsetAndMetadata]):
    """One commit of a series. Its values are made once, at the first read: a group finds them by identity."""

    __slots__ = ("_values", "now_ms", "numbers", "series")

    def __init__(self, series: CommitSeries, numbers: Sequence[int], now_ms: int) -> None:
        """Create a commit of the offsets `numbers`, which are in the order of the first commit's partitions."""
        self.series, self.numbers, self.now_ms = series, numbers, now_ms
        self._values: dict[TopicPartition, OffsetAndMetadata] | None = None

    def __len__(self) -> int:
        return len(self.numbers)

    def __iter__(self) -> Iterator[TopicPartition]:
        return iter(self.series.successes)

    def __getitem__(self, partition: TopicPartition) -> OffsetAndMetadata:
        return self._as_dict()[partition]

    def items(self) -> ItemsView[TopicPartition, OffsetAndMetadata]:
        return self._as_dict().items()

    def _as_dict(self) -> dict[TopicPartition, OffsetAndMetadata]:
        if self._values is None:
            made = self.series.values(self.numbers, self.now_ms)
            with _FIRST_READ:
                self._values = self._values or made
        return self._values


class CommitSeries:
    """Keeps the partitions, leader epochs, metadata and topic ids of a commit without expiry, and its encoded records.

    Lock-free: `_template` is replaced as a whole.
    """

    __slots__ = ("_epochs", "_ids", "_template", "metadata", "successes", "topics")

    def __init__(self, first: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        self.successes = dict.fromkeys(first, ErrorCode.NONE)
        """The results of every commit that is stored; never changed."""
        self.topics = tuple(dict(first.keys()))
        _, self._epochs, self.metadata, _, _, self._ids = zip(*first.values(), strict=True)
        self._template: tuple[int, Callable[..., bytes], list[Any]] | None = None
        """The version of the values, what packs the records, and its arguments: bytes, offset, bytes, time, ..."""

    def values(self, numbers: Iterable[int], now_ms: int) -> dict[TopicPartition, OffsetAndMetadata]:
        fields = zip(numbers, self._epochs, self.metadata, repeat(now_ms), repeat(None), self._ids, strict=False)
        return dict(zip(self.successes, map(_new, repeat(OffsetAndMetadata), fields), strict=True))

    def batch(self, group_id: str, commit: SeriesOffsets, version: int, now_ms: int, codec: int) -> bytes:
        """Encode a commit of the series from its template. The batch is the one that `offsets_batch` would return."""
        if self._template is None or self._template[0] != version:
            self._template = self._cut_template(group_id, version)
        _, pack, constants = self._template
        parts, count = constants.copy(), len(commit.numbers)
        parts[1::4], parts[3::4] = commit.numbers, [commit.now_ms] * count
        return plain_batch(pack(*parts), count, now_ms, 0, codec)

    def _cut_template(self, group_id: str, version: int) -> tuple[int, Callable[..., bytes], list[Any]]:
        """Build the template of the series' records, with gaps for the offsets and times.

        The gaps are where the records of two commits differ.
        """
        zeros, ones = (
            offsets_batch(group_id, self.values(repeat(number), number), version, 0)[HEADER_SIZE:] for number in (0, -1)
        )
        layout = layout_of(zeros, ones)
        return version, layout.pack, list(layout.unpack(zeros))


def layout_of(zeros: bytes, ones: bytes) -> Struct:
    """Cuts bytes into numbers and, around each, the rest. The arguments differ in that all numbers are 0 or -1."""
    difference = (int.from_bytes(zeros) ^ int.from_bytes(ones)).to_bytes(len(zeros))
    return Struct(">" + "q".join([f"{len(same)}s" for same in _ALL_BITS.split(difference)]))
