"""Commits of one group that differ only in their offsets and times, as those of a running consumer do."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from itertools import repeat
from operator import itemgetter
from struct import Struct
from typing import Any, Final

from odradek.broker.coordinator.coordinator_log import _plain_batch
from odradek.broker.groups.offsets.group_offsets import OffsetAndMetadata, OffsetWithTopicId
from odradek.broker.groups.records.offset_batches import offsets_batch
from odradek.log.records.batch import HEADER_SIZE
from odradek.log.topic_partition import TopicPartition

_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_VALUE_TYPE: Final = repeat(OffsetWithTopicId)
_NO_EXPIRY: Final = repeat(None)
_OFFSET: Final = itemgetter(OffsetAndMetadata._fields.index("offset"))
_TIME: Final = itemgetter(OffsetAndMetadata._fields.index("commit_timestamp"))
_ALL_BITS: Final = re.compile(rb"\xff{8}")


class SeriesOffsets(dict[TopicPartition, OffsetAndMetadata]):
    """One commit of a series; never changed."""

    __slots__ = ("series",)
    series: CommitSeries


class CommitSeries:
    """Keeps the partitions, leader epochs, metadata and topic ids of a commit without expiry, and its encoded records.

    Lock-free: `_template` is replaced as a whole.
    """

    __slots__ = ("_epochs", "_ids", "_metadata", "_partitions", "_template", "topics")

    def __init__(self, first: Mapping[TopicPartition, OffsetAndMetadata]) -> None:
        self._partitions = tuple(first)
        self.topics = tuple(dict(self._partitions))
        _, self._epochs, self._metadata, _, _, self._ids = zip(*first.values())  # noqa: B905
        self._template: tuple[int, Callable[..., bytes], list[Any]] | None = None
        """The version of the values, what packs the records, and its arguments: bytes, offset, bytes, time, ..."""

    def commit(self, offsets: Iterable[int], now_ms: int) -> SeriesOffsets:
        """The next commit. `offsets` are in the order of the first one's partitions."""
        fields = zip(offsets, self._epochs, self._metadata, repeat(now_ms), _NO_EXPIRY, self._ids)
        commit = SeriesOffsets(zip(self._partitions, map(_new, _VALUE_TYPE, fields)))  # noqa: B905  (slower with it)
        commit.series = self
        return commit

    def batch(self, group_id: str, commit: Mapping[Any, Any], version: int, now_ms: int, codec: int) -> bytes:
        """What `offsets_batch` returns."""
        if self._template is None or self._template[0] != version:
            self._template = self._cut_template(group_id, version)
        _, pack, constants = self._template
        parts, values = constants.copy(), commit.values()
        parts[1::4], parts[3::4] = map(_OFFSET, values), map(_TIME, values)
        return _plain_batch(pack(*parts), len(commit), now_ms, 0, codec)

    def _cut_template(self, group_id: str, version: int) -> tuple[int, Callable[..., bytes], list[Any]]:
        """The offsets and times are where the records of two commits differ."""
        zeros, ones = (
            offsets_batch(group_id, self.commit(repeat(number), number), version, 0)[HEADER_SIZE:] for number in (0, -1)
        )
        difference = (int.from_bytes(zeros) ^ int.from_bytes(ones)).to_bytes(len(zeros))
        layout = Struct(">" + "q".join([f"{len(same)}s" for same in _ALL_BITS.split(difference)]))
        return version, layout.pack, list(layout.unpack(zeros))
