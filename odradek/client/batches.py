"""Fetch requests of a consumer, and the records in their responses."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import NamedTuple, cast

from odradek.client.errors import CommandError
from odradek.client.fetcher import FetchSettings
from odradek.log.errors import LogError
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import Record, iter_records
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import PartitionData

MAX_WAIT_MS = FetchSettings().wait_ms

Batch = RecordBatch | LegacyBatch


class Fetched(NamedTuple):
    """The offsets of a partition from `first` up to `end`, and the batches with the visible records among them."""

    partition: TopicPartition
    first: int
    end: int
    batches: list[Batch]

    def records(self, batch: Batch) -> Iterator[Record]:
        """The records of one of the batches that lie in the range. Raises CommandError."""
        with reading(self.partition, batch.base_offset):
            batch.ensure_valid()
            for record in iter_records(batch):
                if self.first <= record.offset < self.end:
                    yield record


def fetched(partition: TopicPartition, data: PartitionData, first: int, stop: int | None) -> Fetched:
    """The content of a response for the offset `first`, without offsets from `stop` on. Raises CommandError."""
    aborted = ((each.first_offset, each.producer_id) for each in data.aborted_transactions or ())
    end, batches = first, []
    with reading(partition, first):
        for batch, is_visible in with_visibility(cast(Buffer, data.records or b""), aborted):
            end = max(end, batch.last_offset + 1)
            if is_visible:
                batches.append(batch)
            if stop is not None and end >= stop:
                return Fetched(partition, first, max(first, stop), batches)
    return Fetched(partition, first, end, batches)


def visible_records(
    partition: TopicPartition, data: PartitionData, first: int, stop: int | None
) -> tuple[int, Fetched | None]:
    """Decode a response for a `Fetcher`: return the next offset, and the result of `fetched` if it got further."""
    found = fetched(partition, data, first, stop)
    return found.end, found if found.end > first else None


@contextlib.contextmanager
def reading(partition: TopicPartition, offset: int) -> Iterator[None]:
    """Reports corrupt data with its place."""
    try:
        yield
    except LogError as error:
        raise CommandError(f"{partition}, offset {offset}: {error}") from error
