"""Compares a segment's indexes with its intact batches, and builds new ones in the same pass.

Which batches have an entry depends on how they were appended, so an index is right if each entry is true. `finish`
returns the new content and the first fault, if any. Entries that point into damage cannot be judged, so with
`is_complete` false only a missing or malformed file is a fault.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import takewhile
from struct import Struct

from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.log.segments.batch_scan import Intact
from odradek.log.segments.sparse_index import MAX_INT32, OFFSET_ENTRY, TIME_ENTRY
from odradek.log.segments.txn_index import ENTRY, VERSION, AbortedTxn

MISSING = "is missing"

Remains = Callable[[int, int], bool]
"""Whether an earlier segment still has a batch of a producer's transaction, given its id and the first offset."""


class _IndexCheck:
    def __init__(self, layout: Struct, stored: bytes | None, offsets: range, is_growing: bool) -> None:
        self._base, self._end, self._is_growing = offsets.start, offsets.stop, is_growing
        self._built = bytearray()
        self._malformed = self._fault = ""
        if stored is None:
            self._malformed, stored = MISSING, b""
        elif len(stored) % layout.size and not is_growing:
            self._malformed = f"its size {len(stored)} is not a multiple of {layout.size}"
        entries = layout.iter_unpack(memoryview(stored)[: len(stored) // layout.size * layout.size])
        self._entries: Iterator[tuple[int, ...]] = takewhile(any, entries) if is_growing else entries
        self._entry = next(self._entries, None)

    def _fail(self, fault: str) -> None:
        self._fault, self._entry = self._fault or fault, None

    def _result(self, is_complete: bool) -> tuple[bytes, str]:
        return bytes(self._built), self._malformed or (self._fault if is_complete else "")


class OffsetIndexCheck(_IndexCheck):
    def __init__(self, stored: bytes | None, offsets: range, is_growing: bool) -> None:
        super().__init__(OFFSET_ENTRY, stored, offsets, is_growing)
        self._previous, self._size = -1, 0

    def add(self, found: Intact, is_due: bool) -> None:
        """Compare the stored index with the next batch, and give the new index an entry if one is due.

        A new entry has the batch's first offset after damage, since a search for it must not start earlier.
        """
        relative = (found.batch.last_offset if found.position == self._size else found.first_offset) - self._base
        if is_due and 0 < relative <= MAX_INT32:
            self._built += OFFSET_ENTRY.pack(relative, found.position)
        self._size = found.end
        if self._entry is None or self._entry[1] > found.position:
            return
        offset, position = self._base + self._entry[0], self._entry[1]
        # Old releases of Kafka index a wrapper by its first offset, which its header does not have.
        lowest = found.first_offset if found.batch.magic == 2 else self._base
        if position < found.position:
            self._fail(f"entry {offset}: no batch begins at position {position}")
        elif offset <= self._previous:
            self._fail(f"entry {offset} at {position} does not follow {self._previous}")
        elif offset < lowest or (offset >= self._end and not self._is_growing):
            self._fail(f"entry {offset}: the batch at position {position} begins at {found.first_offset}")
        else:
            self._previous, self._entry = offset, next(self._entries, None)

    def finish(self, *, is_complete: bool) -> tuple[bytes, str]:
        if self._entry is not None and not (self._is_growing and self._entry[1] >= self._size):
            self._fail(f"entry {self._base + self._entry[0]}: no batch begins at position {self._entry[1]}")
        return self._result(is_complete)


class TimeIndexCheck(_IndexCheck):
    def __init__(self, stored: bytes | None, offsets: range, is_growing: bool) -> None:
        super().__init__(TIME_ENTRY, stored, offsets, is_growing)
        self.largest, self._offset_of_largest = -1, offsets.start
        self._built_up_to = self._previous = -1

    def add(self, found: Intact, is_due: bool) -> None:
        batch, before = found.batch, self.largest
        if batch.max_timestamp > before:
            self.largest, self._offset_of_largest = batch.max_timestamp, batch.last_offset
        if is_due:
            self._build()
        while self._entry is not None and (offset := self._base + self._entry[1]) <= batch.last_offset:
            timestamp = self._entry[0]
            if timestamp <= self._previous:
                self._fail(f"timestamp {timestamp} follows {self._previous}")
            elif timestamp < before or offset < self._base:
                self._fail(f"entry {timestamp} at offset {offset}: an earlier record has timestamp {before}")
            elif timestamp > self.largest:
                self._fail(f"entry at offset {offset}: no record up to there has timestamp {timestamp}")
            else:
                self._previous, self._entry = timestamp, next(self._entries, None)

    def _build(self) -> None:
        if self.largest > self._built_up_to and self._offset_of_largest - self._base <= MAX_INT32:
            self._built += TIME_ENTRY.pack(self.largest, self._offset_of_largest - self._base)
            self._built_up_to = self.largest

    def finish(self, *, is_complete: bool) -> tuple[bytes, str]:
        self._build()
        if not self._is_growing:
            if self._entry is not None:
                self._fail(f"entry {self._entry[0]}: no batch has offset {self._base + self._entry[1]}")
            elif self._previous != self.largest:
                self._fail(f"ends at timestamp {self._previous}, but the largest is {self.largest}")
        return self._result(is_complete)


class AbortCheck(_IndexCheck):
    """Compares a transaction index with the segment's batches, and builds a new one.

    An entry may begin before the first batch of its transaction that compaction and retention have left. If they have
    left none, it may be gone, although a producer snapshot still shows the transaction as open.
    """

    def __init__(
        self, stored: bytes | None, offsets: range, is_growing: bool, opened: Mapping[int, int], remains: Remains
    ) -> None:
        super().__init__(ENTRY, stored or b"", offsets, is_growing)
        self.open = dict(opened)
        self._remains = remains
        self._first_batches: dict[int, int] = {}
        """Of the open transactions, the first in this segment."""
        self._last_batches: dict[int, int] = {}
        self._last_markers: dict[int, int] = {}

    @property
    def first_open(self) -> int:
        return min(self.open.values(), default=-1)

    def add(self, found: Intact) -> None:
        """Follow the transactions through the next batch, and compare an abort with the stored index.

        Raises `LogError` for a marker that does not parse.
        """
        batch = found.batch
        if not (isinstance(batch, RecordBatch) and batch.is_transactional):
            return
        producer, offset = batch.producer_id, batch.last_offset
        if not batch.is_control:
            self.open.setdefault(producer, batch.base_offset)
            self._first_batches.setdefault(producer, batch.base_offset)
            self._last_batches[producer] = offset
            return
        marker = next(iter_records(batch), None)
        is_abort = marker is not None and control_type_of(marker.key) is ControlType.ABORT
        stored = None if self._entry is None else AbortedTxn(*self._entry[1:])
        is_right = True
        if is_abort and stored is not None and stored.last_offset == offset and not self._fits(stored, producer):
            self._forget_removed()
            is_right = self._fits(stored, producer)
        first, self._last_markers[producer] = self.open.pop(producer, None), offset
        self._first_batches.pop(producer, None)
        if not is_abort:
            return
        stable = min(self.open.values(), default=offset + 1)
        if first is not None:
            self._built += ENTRY.pack(VERSION, producer, first, offset, stable)
        if self._entry is None or stored is None or stored.last_offset > offset:
            if first is not None and (self._last_batches.get(producer, -1) >= first or self._remains(producer, first)):
                self._fail(f"lacks the entry for the ABORT marker at {offset}")
        elif stored.last_offset == offset:
            if self._entry[0] != VERSION or not is_right:
                self._fail(f"the entry for the ABORT marker at {offset} does not match the log")
            else:
                self._entry = next(self._entries, None)
        else:
            self._fail_for_surplus(stored.last_offset)

    def _fits(self, stored: AbortedTxn, producer: int) -> bool:
        """Whether it is the entry of the producer's open transaction, which its marker is about to end."""
        offset = stored.last_offset
        begins_right = self._last_markers.get(producer, -1) < stored.first_offset <= self.open.get(producer, offset)
        stable = min((first for each, first in self.open.items() if each != producer), default=offset + 1)
        return stored.producer_id == producer and begins_right and min(stored.last_stable_offset, offset + 1) <= stable

    def _forget_removed(self) -> None:
        """Drop the open transactions of which no record remains.

        A snapshot can name a transaction whose records and marker compaction has removed. Asking reads segments.
        """
        for producer, first in list(self.open.items()):
            if first != self._first_batches.get(producer) and not self._remains(producer, first):
                del self.open[producer]
        self.open = self._first_batches | self.open

    def _fail_for_surplus(self, offset: int) -> None:
        self._fail(f"names an ABORT marker at {offset}, which is not in the segment")

    def finish(self, *, is_complete: bool) -> tuple[bytes, str]:
        if self._entry is not None and not (self._is_growing and self._entry[3] >= self._end):
            self._fail_for_surplus(self._entry[3])
        return self._result(is_complete or self._fault.startswith("lacks"))
