"""Holds the records for an output file on disk, because any of them may add a column."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import BinaryIO

import numpy as np
import pyarrow as pa

from odradek.cli.records.consuming.ranges import Offsets
from odradek.cli.records.consuming.walk import RecordWalk
from odradek.cli.records.lines import Part, Renderer
from odradek.client.batches import Batch, Fetched
from odradek.client.errors import CommandError
from odradek.frames.reading.raw import RAW, raw_records
from odradek.frames.schemas.columnar.arrays import integers_of, where
from odradek.log.topic_partition import TopicPartition


class Spool(RecordWalk):
    """Keeps the selected records in a file. As a session's `Deliveries`, it has none until the output `is_whole`."""

    VERB = "written"

    def __init__(self, file: BinaryIO, maximum: int | None, on_error: str | None) -> None:
        self._offsets = Renderer()
        self._offsets.parts = [Part("offset"), Part("text", b" ")]
        self._selected: list[bytes] = []
        super().__init__(self._offsets, maximum, on_error)
        self._file, self._writer = file, pa.ipc.new_stream(file, RAW)
        self._ends: Offsets = {}
        self._assigned: set[TopicPartition] = set()
        self.is_whole = False

    def add(self, fetched: Fetched) -> None:
        """Raises CommandError."""
        if fetched.first < self._ends.get(partition := fetched.partition, 0):
            raise CommandError(f"{partition} would be read twice, after a rebalance or a truncation; run this again")
        self.walk(fetched)
        if self.failure is not None:
            raise self.failure
        self._make_room()
        selected, self._selected = np.fromiter(map(int, self._selected), np.int64), []
        for batch in raw_records(partition, b"".join(each.view for each in fetched.batches), fetched.first, self.end):
            self._writer.write_batch(where(batch, np.isin(integers_of(batch["offset"]), selected)))
        self._ends[partition] = self.end
        self._assigned.add(partition)

    def records(self) -> Iterator[pa.RecordBatch]:
        """Read them from the start. No more can be added."""
        self._file.seek(0)
        if self.count:
            yield from filter(len, pa.ipc.open_stream(self._file))

    def delivered(self) -> Offsets:
        return {each: self._ends[each] for each in self._assigned} if self.is_whole else {}

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        self._assigned.difference_update(partitions)

    def hand_over(self) -> None:
        """Nothing is on its way."""

    def _begin(self, batch: Batch) -> None:
        """All batches are alike."""

    def _make_room(self) -> None:
        self._selected += self._offsets.take().split()

    def _add_raw(self, partition: TopicPartition) -> None:
        self._offsets.add()
