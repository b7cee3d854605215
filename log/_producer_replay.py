"""The producer state that follows from a snapshot and later batches, apart from the state of any log."""

from __future__ import annotations

import os
from collections.abc import Iterable

from odradek.log.files.producer_snapshot import encode_snapshot
from odradek.log.management.recovery import load_producers
from odradek.log.producer_state import ProducerStateEntry, ProducerStateManager
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock


def replayed(
    partition: TopicPartition, entries: Iterable[ProducerStateEntry], batches: Iterable[RecordBatch | LegacyBatch]
) -> bytes:
    """The producer snapshot after `batches`, given the entries of the one before them."""
    producers = ProducerStateManager(partition, os.devnull, ManualClock())  # it needs no files, and nothing expires
    for entry in entries:
        producers.load_entry(entry)
    load_producers(producers, (batch for batch in batches if isinstance(batch, RecordBatch)))
    return encode_snapshot(producers.entries())
