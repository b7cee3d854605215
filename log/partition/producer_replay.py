"""Producer state from a snapshot and the stored batches after it.

A stored batch cannot be refused, so an ordinary one changes its producer's entry in place. Any other goes through
`ProducerAppendInfo`, as on a follower, and a test compares the two ways.
"""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain

from odradek.log.config import MAX_INT64
from odradek.log.errors import CorruptRecordError, CorruptSnapshotError, OffsetMovedError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN, CompletedTxn, ProducerStateEntry
from odradek.log.producers.snapshot import encode_snapshot, list_snapshots, read_snapshot, snapshot_name
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import (
    CONTROL_MASK,
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAX_INT32,
    TRANSACTIONAL_MASK,
    RecordBatch,
)
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import EndTxnMarker, marker_of
from odradek.log.records.scan.bulk import HEADERS, Scan
from odradek.log.records.scan.stored import last_of_each
from odradek.log.segments.batch_scan import READ_BYTES, intact_in
from odradek.log.segments.bulk_reads import scan_file
from odradek.log.segments.collection import LogSegments
from odradek.log.segments.file_records import parse_batch
from odradek.log.segments.segment import LogSegment
from odradek.log.segments.txn_index import AbortedTxn, TransactionIndex
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock

_MAX_MARKERS = 64


def rebuild_producer_state(
    producers: ProducerStateManager,
    segments: LogSegments,
    log_start_offset: int,
    end_offset: int,
    now_ms: int,
    *,
    clean: bool = False,
) -> None:
    """Bring `producers` to `end_offset`: newest usable snapshot, then the batches behind it.

    After a clean shutdown without any snapshot there were no producers: empty snapshots are written so that this is
    known next time. Otherwise snapshots are written at the last two base offsets passed and at the end.
    """
    bases = segments.base_offsets()
    snapshot_at = [*bases[-2:], end_offset]
    producers.is_durable = clean
    if clean and producers.latest_snapshot_offset is None:
        for offset in snapshot_at:
            producers.map_end_offset = offset
            producers.take_snapshot()
        return
    was_empty_there = producers.is_empty and producers.map_end_offset >= end_offset
    producers.truncate_and_reload(log_start_offset, end_offset, now_ms)
    if end_offset > producers.map_end_offset and not was_empty_there:
        for segment in segments.between(producers.map_end_offset, end_offset):
            start = max(segment.base_offset, producers.map_end_offset, log_start_offset)
            producers.map_end_offset = start
            if segment.base_offset in snapshot_at:
                producers.take_snapshot()
            load_producers(producers, _batches_to_replay(segment, start, end_offset))
    producers.map_end_offset = end_offset
    producers.take_snapshot()


def decisive_batches(found: Scan, count: int) -> Iterable[int]:
    """Of the first `count` batches of a scan, the indexes of those that its producers' state depends on."""
    if found.has_transactions:
        return range(count)
    return last_of_each(found.producer_ids[:count], NUM_BATCHES_TO_RETAIN)


def replayed(
    partition: TopicPartition, entries: Iterable[ProducerStateEntry], batches: Iterable[RecordBatch | LegacyBatch]
) -> bytes:
    """The producer snapshot after `batches`, given the entries of the one before them."""
    producers = ProducerStateManager(partition, os.devnull, ManualClock())  # it needs no files, and nothing expires
    for entry in entries:
        producers.load_entry(entry)
    load_producers(producers, (batch for batch in batches if isinstance(batch, RecordBatch)))
    return encode_snapshot(producers.entries())


def _stored_batches(segment: LogSegment, start: int, end: int) -> Iterator[RecordBatch]:
    """The magic 2 batches of `segment` from the one holding `start` to the last one below `end`."""
    first = segment.translate_offset(start)
    if first is None:
        return
    for _, data in segment.records.batches(first.position):
        batch = parse_batch(data)
        batch.ensure_valid()
        if batch.base_offset >= end:
            return
        if isinstance(batch, RecordBatch):
            yield batch


def producer_snapshot_at(log: PartitionLog, offset: int) -> bytes:
    """The producer state just before `offset`, from the nearest snapshot and the local batches after it.

    Takes no lock, so the caller checks that the log was not truncated meanwhile. Raises `OffsetMovedError` if
    the segments before `offset` are gone, and `StorageError`.
    """
    snapshot = log.access.reading(lambda: _replay(log, offset))
    if offset < (log.local.segments.first_base_offset or 0):
        raise OffsetMovedError(f"{log.topic_partition}: offset {offset} is below the first local segment")
    return snapshot


def _replay(log: PartitionLog, offset: int) -> bytes:
    segments = log.local.segments.between(0, offset)
    start, entries = _newest_snapshot(log.directory, segments[0].base_offset if segments else offset, offset)
    later = (_stored_batches(each, max(start, each.base_offset), offset) for each in segments if start < offset)
    return replayed(log.topic_partition, entries, chain.from_iterable(later))


def stored_producers(log: PartitionLog, offset: int) -> list[ProducerStateEntry] | None:
    """The snapshot at `offset`; None if it is missing or damaged. Raises `OSError`."""
    with suppress(CorruptSnapshotError, FileNotFoundError):
        return read_snapshot(log.producers.snapshot_path(offset))
    return None


def producers_before(log: PartitionLog, base_offset: int, *, is_compacted: bool) -> ProducerStateManager:
    """The state at a segment's base offset, for a replay that goes on from there. Raises `OSError`.

    A compacted log is replayed from its start: a snapshot can name a transaction whose marker has since been removed.
    """
    producers = ProducerStateManager(log.topic_partition, os.devnull, ManualClock())
    start = log.local.segments.first_base_offset or 0
    if not is_compacted:
        start, entries = _newest_snapshot(log.directory, start, base_offset)
        for entry in entries:
            producers.load_entry(entry)
    for segment in log.local.segments.between(start, base_offset) if start < base_offset else ():
        load_producers(producers, _batches_to_replay(segment, start, base_offset))
    return producers


def open_transactions_at(directory: str, segments: LogSegments, offset: int) -> dict[int, int]:
    """The first offset of each transaction that is open at a segment's base offset, by producer. Raises `OSError`."""
    earlier = segments.between(0, offset)
    start, entries = _newest_snapshot(directory, earlier[0].base_offset if earlier else offset, offset)
    opened = {e.producer_id: e.current_txn_first_offset for e in entries if e.current_txn_first_offset is not None}
    for segment in segments.between(start, offset) if start < offset else ():
        with suppress(FileNotFoundError):
            for batch in _batches_to_replay(segment, start, offset):
                if batch.is_control:
                    opened.pop(batch.producer_id, None)
                elif batch.is_transactional:
                    opened.setdefault(batch.producer_id, batch.base_offset)
    return opened


def has_transactional_batch(segments: LogSegments, producer_id: int, offsets: range) -> bool:
    """Whether the producer has a data batch at these offsets.

    It reads their segments from the beginning. Raises `OSError`.
    """
    return any(
        batch.producer_id == producer_id and not batch.is_control
        for segment in segments.between(offsets.start, offsets.stop)
        for batch in batches_past_damage(segment, offsets.start, offsets.stop)
    )


def _batches_to_replay(segment: LogSegment, start: int, end: int) -> Iterator[RecordBatch]:
    """Those of `batches_past_damage` that the producers' state depends on, by the bulk scan up to the first damage.

    Only the next batch shows that a base offset is too high, so each scan is used once the next has passed.
    """

    def wanted(found: Scan | None) -> Iterator[RecordBatch]:
        if found is not None:
            for index in decisive_batches(found, bisect_left(found.first_offsets, end)):
                if found.last_offsets[index] >= start:
                    yield RecordBatch(found.data, found.positions[index])

    records, held = segment.records, None
    unread = records.size
    with suppress(CorruptRecordError):
        for found in scan_file(records, range(unread), range(segment.base_offset, MAX_INT64), HEADERS, READ_BYTES):
            if held is not None and held.first_offsets[0] >= end:
                return
            yield from wanted(held)
            start = start if held is None else max(start, held.last_offsets[-1] + 1)
            held, unread = found, unread - len(found.data)
    yield from batches_past_damage(segment, start, end) if unread else wanted(held)


def batches_past_damage(segment: LogSegment, start: int, end: int) -> Iterator[RecordBatch]:
    """As `_stored_batches`, but it passes over damage, and needs no index."""
    for found in intact_in(segment.records, segment.base_offset):
        if isinstance(found.batch, RecordBatch):
            if found.first_offset >= end:
                return
            if found.batch.last_offset >= start:
                yield found.batch


def _newest_snapshot(directory: str, start: int, end: int) -> tuple[int, list[ProducerStateEntry]]:
    """The offset and entries of the last intact snapshot from `start` to `end`, or `start` and no entries."""
    with suppress(CorruptSnapshotError, FileNotFoundError):  # usually there, and a directory may be long
        return end, read_snapshot(os.path.join(directory, snapshot_name(end)))
    for taken_at in reversed([each for each in list_snapshots(directory) if start <= each < end]):
        with suppress(CorruptSnapshotError, FileNotFoundError):
            return taken_at, read_snapshot(os.path.join(directory, snapshot_name(taken_at)))
    return start, []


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
    """A cache of parsed transaction markers.

    The markers of a log differ in their headers, but hardly in their records, so each record is parsed once.
    """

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
