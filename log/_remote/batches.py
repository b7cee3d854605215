"""The batches in a buffer, and the producer state that follows from them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from odradek.log.files.file_records import parse_batch
from odradek.log.files.producer_snapshot import decode_snapshot, encode_snapshot
from odradek.log.management.recovery import load_producers
from odradek.log.producer_state import ProducerStateManager
from odradek.log.records.batch import Buffer, RecordBatch, peek
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock

NO_PRODUCERS = encode_snapshot(())


def batches_in(data: Buffer) -> Iterator[tuple[int, RecordBatch | LegacyBatch]]:
    """(position, batch) of the whole batches at the start of `data`. Raises `CorruptRecordError`."""
    view, position = memoryview(data), 0
    while (head := peek(view, position)) is not None and position + head[1] <= len(view):
        yield position, parse_batch(view[position : position + head[1]])
        position += head[1]


def below(data: Buffer, offset: int) -> memoryview:
    """The batches of `data` that end below `offset`."""
    end = next((position for position, batch in batches_in(data) if batch.last_offset >= offset), len(data))
    return memoryview(data)[:end]


def snapshot_after(partition: TopicPartition, snapshot: bytes, buffers: Iterable[Buffer]) -> bytes:
    """The producer snapshot after the batches in `buffers`, given the one before them."""
    producers = ProducerStateManager(partition, "", ManualClock())  # it needs no files, and nothing expires
    for entry in decode_snapshot(snapshot):
        producers.load_entry(entry)
    for data in buffers:
        load_producers(producers, (batch for _, batch in batches_in(data) if isinstance(batch, RecordBatch)))
    return encode_snapshot(producers.entries())
