"""Finds where the partitions of a run end if only the records before a time are restored."""

from __future__ import annotations

from concurrent.futures import Executor
from dataclasses import dataclass

from odradek.client.errors import CommandError
from odradek.copying.backup.files_source import downloaded
from odradek.copying.backup.runs import SavedTopic
from odradek.log.errors import LogError
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import iter_records
from odradek.log.remote.store.interface import Store
from odradek.log.topic_partition import TopicPartition


@dataclass
class Cut:
    """A partition ends at `offset`, before its first record that is not earlier than the time."""

    offset: int
    left_out: int = 0
    """The number of records from there on."""
    earlier: int = 0
    """How many of those have an earlier timestamp."""


def find_cuts(store: Store, downloads: Executor, name: str, topic: SavedTopic, until_ms: int) -> list[Cut]:
    """Read all files of a topic, and return the cut of each partition.

    Raises CommandError for a file that cannot be read, and `StoreError`.
    """
    cuts = [Cut(each.end) for each in topic.partitions]
    files = ((TopicPartition(name, at), file) for at, each in enumerate(topic.partitions) for file in each.files)
    for partition, file, data in downloaded(store, downloads, files):
        if isinstance(data, str):
            raise CommandError(data)
        try:
            _scan(data, topic.partitions[partition.partition].start, until_ms, cuts[partition.partition])
        except LogError as error:
            raise CommandError(f"{file.key(partition)}: {error}") from None
    return cuts


def _scan(data: Buffer, start: int, until_ms: int, cut: Cut) -> None:
    for batch in iter_entries(data):
        if not isinstance(batch, RecordBatch) or (not cut.left_out and batch.max_timestamp < until_ms):
            continue
        for record in iter_records(batch, STORED_DECOMPRESSION_LIMIT):
            if record.offset >= start and (cut.left_out or record.timestamp >= until_ms):
                cut.offset = min(cut.offset, record.offset)
                cut.left_out += 1
                cut.earlier += record.timestamp < until_ms
