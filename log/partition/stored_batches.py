"""Applies stored batches to the state of their producers.

A stored batch cannot be refused, so an ordinary one changes its producer's entry in place. Any other goes through
`ProducerAppendInfo`, as on a follower, and a test compares the two ways.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.log.producers.state import CompletedTxn, ProducerStateEntry, ProducerStateManager
from odradek.log.records.batch import (
    CONTROL_MASK,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAX_INT32,
    TRANSACTIONAL_MASK,
    RecordBatch,
)
from odradek.log.records.record import EndTxnMarker, marker_of
from odradek.log.records.validation.appends import AppendOrigin
from odradek.log.segments.txn_index import AbortedTxn, TransactionIndex

_MAX_MARKERS = 64


def load_producers(
    producers: ProducerStateManager, batches: Iterable[RecordBatch], aborts: TransactionIndex | None = None
) -> None:
    """Apply stored batches to `producers`. The transactions that they abort are appended to `aborts`.

    If a batch raises an error, those before it have been applied.
    """
    changed: dict[int, ProducerStateEntry] = {}
    aborted: list[AbortedTxn] = []
    markers = _Markers()
    try:
        for batch in batches:
            if (producer_id := batch.producer_id) < 0:
                continue
            entry = producers.last_entry(producer_id)
            if entry is None or batch.producer_epoch < entry.producer_epoch:
                completed = apply_checked(producers, batch)
            elif not batch.attributes & CONTROL_MASK:
                changed[producer_id] = entry
                _apply_data(producers, entry, batch)
                continue
            elif (marker := markers.of(batch)) and marker.coordinator_epoch >= entry.coordinator_epoch:
                changed[producer_id] = entry
                completed = entry.add_marker(marker, batch.producer_epoch, batch.base_offset, batch.max_timestamp)
            else:
                completed = apply_checked(producers, batch)
            if completed is not None:
                if aborts is not None and completed.is_aborted:
                    stable = producers.last_stable_offset(completed)
                    aborted.append(AbortedTxn(producer_id, completed.first_offset, completed.last_offset, stable))
                producers.complete_txn(completed)
    finally:
        for entry in changed.values():
            entry.encode()
        if aborts is not None and aborted:
            aborts.extend(aborted)


def apply_checked(producers: ProducerStateManager, batch: RecordBatch) -> CompletedTxn | None:
    """Returns the transaction that the batch ends, which the caller completes."""
    update = producers.prepare_update(batch.producer_id, AppendOrigin.REPLICATION)
    completed = update.append(batch)
    producers.update(update)
    return completed


def _apply_data(producers: ProducerStateManager, entry: ProducerStateEntry, batch: RecordBatch) -> None:
    is_transactional, is_open = batch.attributes & TRANSACTIONAL_MASK, entry.current_txn_first_offset is not None
    if batch.base_sequence < 0 or (is_open and not is_transactional):
        apply_checked(producers, batch)
        return
    delta = batch.last_offset_delta
    entry.set_epoch(batch.producer_epoch)
    entry.add((batch.base_sequence + delta) & MAX_INT32, batch.base_offset + delta, delta, batch.max_timestamp)
    entry.last_timestamp = batch.max_timestamp
    if is_transactional and not is_open:
        entry.current_txn_first_offset = batch.base_offset
        producers.begin_transaction(batch.base_offset, batch.producer_id)


class _Markers:
    """The markers of a log differ in their headers, but hardly in their records, so each record is parsed once."""

    def __init__(self) -> None:
        self._parsed: dict[tuple[bytes, int, int, int], EndTxnMarker | None] = {}

    def of(self, batch: RecordBatch) -> EndTxnMarker | None:
        """The marker of a control batch, if it has one with the batch's timestamp. Raises `InvalidRecordError`."""
        records = batch.buffer[batch.position + HEADER_SIZE : batch.position + LOG_OVERHEAD + batch.batch_length]
        key = bytes(records), batch.attributes, batch.record_count, batch.max_timestamp - batch.base_timestamp
        if (marker := self._parsed.get(key)) is None:
            if len(self._parsed) >= _MAX_MARKERS:
                self._parsed.clear()
            found = marker_of(batch)
            marker = self._parsed[key] = found[0] if found and found[1] == batch.max_timestamp else None
        return marker
