"""Fetches the committed records between two offsets of each partition, as raw Arrow batches."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Generator, Iterator
from typing import cast

import numpy as np
import pyarrow as pa

from odradek.cli.records.consuming.overrun import Overrun
from odradek.cli.records.consuming.ranges import OffsetFinder, Offsets, Range
from odradek.client.admin.open_transactions import stop_notice
from odradek.client.batches import fetched
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.client.offsets import EARLIEST, maybe_remote
from odradek.frames.reading.raw import raw_records
from odradek.frames.records.decoder import next_offset_after
from odradek.frames.schemas.columnar.arrays import integers_of, valid_of, where
from odradek.log.records.batch import Buffer
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.topic_io.progress import Progress

_SETTINGS = FetchSettings(isolation_level=1, wait_ms=100, partition_bytes=2 << 20, response_bytes=8 << 20)

_Piece = tuple[TopicPartition, int, Iterator[pa.RecordBatch]]
"""The partition of a response, the offset after it, and its records, which are decoded only when they are needed."""


class Fetching:
    """One read of partitions up to their present ends. Its methods raise CommandError and what the client raises."""

    def __init__(
        self,
        client: ClusterClient,
        partitions: list[TopicPartition],
        wanted: Range,
        progress: Progress,
        warn: Callable[[str], None],
    ) -> None:
        self._client, self._wanted, self._progress, self._warn = client, wanted, progress, warn
        self._fetcher = Fetcher(client, client.clock, _SETTINGS, self._decode)
        self.finder = OffsetFinder(client, client.clock, wanted)
        self.stops = self.finder.stops(partitions)
        self.positions: Offsets = {}
        """For each partition, the offset before which the caller has taken all records."""
        self.lost: Offsets = {}
        """How many offsets were deleted before they could be read."""
        self._overruns: dict[TopicPartition, Overrun] = {}
        if held := self.finder.open_transactions:
            warn(stop_notice(held, "`odradek consume --read-uncommitted`"))

    def records(self, starts: Offsets) -> Generator[pa.RecordBatch, None, None]:
        """Yield the records of the wanted times, each partition's in order."""
        self.positions = dict(starts)
        if (until := self._wanted.end_time) is not None:
            self._overruns = {each: Overrun(until) for each in starts}
        total, passed, count = sum(max(0, self.stops[each] - at) for each, at in starts.items()), 0, 0
        with contextlib.closing(self):
            for partition, end, batches in self._pieces(self._fetcher):
                for batch in map(self._in_time, batches):
                    count += len(batch)
                    yield batch
                passed, self.positions[partition] = passed + end - self.positions[partition], end
                self._progress.show(count, passed / total)

    def close(self) -> None:
        self._fetcher.close()
        self._progress.close()

    def _pieces(self, fetcher: Fetcher[_Piece]) -> Iterator[_Piece]:
        clock = self._client.clock
        fetcher.assign({each: at for each, at in self.positions.items() if at < self.stops[each]}, self.stops)
        while fetcher.positions:
            active_ms = clock.monotonic_ms()
            for pieces in fetcher.read():
                yield from pieces
                if pieces or not fetcher.is_caught_up:
                    active_ms = clock.monotonic_ms()
                elif clock.monotonic_ms() - active_ms > self._client.failover_timeout_ms:
                    self._check_stall(fetcher.positions)
                    active_ms = clock.monotonic_ms()
            yield from self._deleted(fetcher)

    def _check_stall(self, positions: Offsets) -> None:
        """Fail unless a download explains the empty responses. Taking them for the end could lose records."""
        if not maybe_remote(self._client, self._client.clock, positions):
            partition, position = min(positions.items())
            raise CommandError(
                f"{partition} gives no records from offset {position}, although it ended at {self.stops[partition]} "
                "when the read began; it may have been truncated, so read it again"
            )

    def _deleted(self, fetcher: Fetcher[_Piece]) -> Iterator[_Piece]:
        """Go on after the records that retention has deleted."""
        for partition, first in self.finder.at(list(fetcher.out_of_range), EARLIEST).items():
            position, first = fetcher.out_of_range[partition], min(first, self.stops[partition])
            if first <= position:
                raise CommandError(f"{partition} was truncated during the read; read it again")
            self.lost[partition] = self.lost.get(partition, 0) + first - position
            self._warn(f"offsets {position} to {first - 1} of {partition} were deleted before they could be read")
            fetcher.assign({partition: first}, self.stops)
            yield partition, first, iter(())

    def _decode(
        self, partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int | None, _Piece | None]:
        records = memoryview(cast(Buffer, data.records or b""))
        end = min(next_offset_after(records) or first, self.stops[partition])
        if end <= first:
            return first, None
        aborted = [(each.first_offset, each.producer_id) for each in data.aborted_transactions or ()]
        piece = partition, end, raw_records(partition, records, first, end, aborted)
        if (overrun := self._overruns.get(partition)) is not None:
            overrun.add(fetched(partition, data, first, stop))
        return None if overrun and overrun.has_ended else end, piece

    def _in_time(self, batch: pa.RecordBatch) -> pa.RecordBatch:
        since, until = self._wanted.first_time, self._wanted.end_time
        if since is None and until is None:
            return batch
        times, is_held = integers_of(batch["timestamp"]) // 1000, valid_of(batch["timestamp"])
        times[~is_held] = 2**63 - 1  # it is too late for the column
        return where(batch, np.logical_and(since is None or times >= since, until is None or times < until))
