"""Whether the transactions of fetched records were committed or aborted.

A read_uncommitted response does not list aborted transactions. It may contain their markers; a read_committed response
for the same offsets decides the rest, up to the last stable offset.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.log.records.record import ControlType, iter_records, parse_end_txn_marker

if TYPE_CHECKING:
    from odradek.log.records.batch import RecordBatch
    from odradek.log.records.old_formats import LegacyBatch

COMMITTED, ABORTED, PENDING = "committed", "aborted", "pending"
_MARKER_BYTES = 1024


class Outcomes:
    """The transactional batches of one partition, identified by their last offsets."""

    def __init__(self) -> None:
        self._by_batch: dict[int, str] = {}
        self._batch_of: dict[int, int] = {}
        self._unmarked: dict[int, list[int]] = {}

    @property
    def has_pending(self) -> bool:
        return PENDING in self._by_batch.values()

    def of(self, offset: int) -> str | None:
        """The outcome for a record; None if it was not written in a transaction."""
        batch = self._batch_of.get(offset)
        return None if batch is None else self._by_batch[batch]

    def add(self, batch: RecordBatch | LegacyBatch, offsets: Iterable[int]) -> None:
        """Take the next batch of the log, with the offsets of its records. Raises `LogError` for a corrupt marker."""
        if batch.is_control:
            for marker in filter(None, map(parse_end_txn_marker, iter_records(batch, _MARKER_BYTES))):
                outcome = COMMITTED if marker.control_type is ControlType.COMMIT else ABORTED
                self._by_batch |= dict.fromkeys(self._unmarked.pop(batch.producer_id, ()), outcome)
        elif batch.is_transactional:
            self._by_batch[batch.last_offset] = PENDING
            self._batch_of |= dict.fromkeys(offsets, batch.last_offset)
            self._unmarked.setdefault(batch.producer_id, []).append(batch.last_offset)

    def decide(self, batch: RecordBatch | LegacyBatch, is_visible: bool) -> None:
        """Take a batch of a read_committed response."""
        if batch.last_offset in self._by_batch:
            self._by_batch[batch.last_offset] = COMMITTED if is_visible else ABORTED
