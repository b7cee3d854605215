"""A batch between its checks and its write. Cython compiles this file with the types of `checked.pxd`."""

from __future__ import annotations

from typing import Any


class CheckedBatch:
    """What a scan returns and the log writes: a batch of format 2 that lacks only its offsets and leader epoch.

    `unread` makes one. Whoever makes it fills it in, and it does not change afterwards.
    """

    data: Any
    traits: int
    last_offset_delta: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    min_timestamp: int
    max_timestamp: int
    """The extremes among its records. They may not fit in 64 bits."""
    memory_bytes: int
    """Taken for decompressed and for rebuilt records."""
    detail: Any
    """A `Rebuilt` with the trait REBUILT, the error with REFUSED, and otherwise None."""

    def copy(self) -> CheckedBatch:
        other = unread(self.data, self.traits)
        other.last_offset_delta, other.base_sequence = self.last_offset_delta, self.base_sequence
        other.producer_id, other.producer_epoch = self.producer_id, self.producer_epoch
        other.min_timestamp, other.max_timestamp = self.min_timestamp, self.max_timestamp
        other.memory_bytes, other.detail = self.memory_bytes, self.detail
        return other


def unread(data: Any, traits: int) -> CheckedBatch:
    """A batch whose numbers are all 0."""
    batch = CheckedBatch.__new__(CheckedBatch)  # so the compiled form packs no arguments
    batch.data, batch.traits, batch.detail = data, traits, None
    batch.last_offset_delta = batch.producer_id = batch.producer_epoch = batch.base_sequence = batch.memory_bytes = 0
    batch.min_timestamp = batch.max_timestamp = 0
    return batch
