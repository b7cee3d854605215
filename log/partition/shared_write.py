# cython: wraparound=False, initializedcheck=False
"""What a leader does for each batch that it writes. Cython compiles this file with the types of `shared_write.pxd`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from odradek.log.errors import LogError
from odradek.log.records import slices, traits
from odradek.log.records.batch import LOG_OVERHEAD

if TYPE_CHECKING:
    from collections.abc import Iterator

    from odradek.log.producers.state import ProducerStateManager
    from odradek.log.records.checked import CheckedBatch

MAX_BATCHES_PER_WRITE = 128
"""Bounds the batch headers that a read scans from an index entry."""
_MAX_JOINED_BYTES = 128 << 10
"""Beyond this, copying batches into one buffer costs more than another write."""

# As variables of this module, these are C numbers in the compiled form.
_MAX_BATCHES, _LOG_OVERHEAD = MAX_BATCHES_PER_WRITE, LOG_OVERHEAD
_NOT_AS_SENT = traits.NEEDS_APPEND_TIME | traits.NEEDS_CREATE_TIME | traits.REBUILT | traits.REFUSED
_TRANSACTIONAL, _CONTROL = traits.TRANSACTIONAL, traits.CONTROL
_MAX_INT64 = 2**63 - 1
_join = bytearray().join


class SharedWrite:
    """Consecutive batches that go to a segment in one write. A subclass takes the steps that few batches need.

    `offset` is that of the next batch. `continued` has, by producer id, the producer's entry and what its `add_next`
    needs, or None if more than the sequence changes.
    """

    def __init__(self, state: ProducerStateManager, offset: int, room: int, latest: int, last_indexable: int) -> None:
        SharedWrite.limit(self, room, latest, last_indexable)
        self.offset = self.first_offset = offset
        self.producers = state
        self.batches: list[CheckedBatch] = []
        self.continued: dict[int, Any] = {}
        self.max_timestamp = -1
        self.offset_of_max = -1

    def limit(self, room: int, latest: int, last_indexable: int) -> None:
        """Sets the bytes, the timestamp and the offset up to which the write can grow."""
        self.room = min(room, _MAX_JOINED_BYTES)
        self.latest = latest
        self.last_indexable = min(last_indexable, _MAX_INT64)

    def take(self, batches: Iterator[tuple[Any, CheckedBatch]], offsets: dict[Any, int]) -> Any:
        """Takes the first batch and those that can share its write, and notes their offsets by sender.

        Returns the sender and the batch that follow them, if there are any.
        """
        for sender, sent in batches:
            try:
                batch = self.finish(sender, sent) if sent.traits & _NOT_AS_SENT else sent
                if batch.last_offset_delta >= _MAX_INT64 - self.offset:
                    raise LogError("no offset is left")
                size, last_offset = len(batch.data), self.offset + batch.last_offset_delta
                if not self._fits(batch, size, last_offset):
                    if self.batches:
                        return sender, sent
                    self.do_what_is_due(size, batch.max_timestamp, last_offset)
                if batch.producer_id >= 0 and not self._passes_producer(sender, batch, last_offset):
                    continue
            except Exception as error:
                self.fail(sender, error)
                continue
            if batch.max_timestamp > self.max_timestamp:
                self.max_timestamp, self.offset_of_max = batch.max_timestamp, last_offset
            self.batches.append(batch)
            offsets[sender] = self.offset
            self.offset = last_offset + 1
            self.room = self.room - size if len(self.batches) < _MAX_BATCHES else 0
        return None

    def _fits(self, batch: CheckedBatch, size: int, last_offset: int) -> bool:
        if size > self.room or last_offset > self.last_indexable or batch.max_timestamp > self.latest:
            return False
        return batch.producer_id < 0 or batch.producer_id not in self.continued

    def _passes_producer(self, sender: Any, batch: CheckedBatch, last_offset: int) -> bool:
        """False for a duplicate. Raises what `check_producer` raises."""
        producer, entry = batch.producer_id, None
        if not batch.traits & _CONTROL:
            is_transactional = batch.traits & _TRANSACTIONAL != 0
            entry = self.producers.continued_entry(
                producer, batch.producer_epoch, batch.base_sequence, is_transactional
            )
            if entry is None and is_transactional:
                entry = self.open_transaction(sender, batch)
        if entry is not None:
            self.continued[producer] = entry, last_offset, batch.last_offset_delta, batch.max_timestamp
        elif self.check_producer(sender, batch):
            self.continued[producer] = None
        else:
            return False
        return True

    def numbered(self, leader_epoch: int) -> Any:
        """The bytes to write. A lone batch, which may be large, stays in its own buffer if that is writable."""
        parts = []
        for batch in self.batches:
            parts.append(batch.data)
        data = parts[0] if len(parts) == 1 and slices.is_writable(parts[0]) else _join(parts)
        target, at, offset = data, 0, self.first_offset
        for batch in self.batches:
            size = len(batch.data)
            slices.put_fixed(target, at, offset, 8)
            slices.put_fixed(target, at + 8, size - _LOG_OVERHEAD, 4)
            slices.put_fixed(target, at + 12, leader_epoch, 4)
            at += size
            offset += batch.last_offset_delta + 1
        return data

    def finish(self, sender: Any, batch: CheckedBatch) -> CheckedBatch:
        """The final form of a batch that is not stored as sent. Raises the error of a refused one."""
        raise NotImplementedError

    def do_what_is_due(self, size: int, timestamp: int, last_offset: int) -> None:
        """Prepares the log for a first batch that exceeds the limits, and sets them anew."""
        raise NotImplementedError

    def open_transaction(self, sender: Any, batch: CheckedBatch) -> Any:
        """The producer's entry, if the batch continues its sequence and begins a verified transaction."""
        raise NotImplementedError

    def check_producer(self, sender: Any, batch: CheckedBatch) -> bool:
        """Checks the epoch, sequence and transaction of any other batch of a producer. False for a duplicate."""
        raise NotImplementedError

    def fail(self, sender: Any, error: Exception) -> None:
        raise NotImplementedError
