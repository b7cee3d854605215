"""Markers for the transactions whose own were among offsets that are given up, and markers that lost their records.

Without one, a transaction would hold the last stable offset back for ever, or take the outcome of its producer's next.
The transaction index tells which were aborted. If that is damaged too, they all count as aborted, and are reported
as `Undecided`, since they may have been committed.

Each run of lost offsets ends with an empty batch. It tells the gap from compaction, on every copy, and takes readers
and followers to the end of a log that ends there.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import NamedTuple

from odradek.log.cleaner.survivors import empty_batch
from odradek.log.errors import CorruptRecordError
from odradek.log.files.read_errors import pread_around
from odradek.log.integrity.segment_check import SegmentCheck
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import load_producers, producers_before, stored_producers
from odradek.log.producers.entry import ProducerStateEntry
from odradek.log.records.batch import HEADER, HEADER_SIZE, NO_LEADER_EPOCH, NO_TIMESTAMP, RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import BatchBuilder, ControlType, EndTxnMarker, build_end_txn_marker, marker_of
from odradek.log.segments.file_records import parse_batch

logger = logging.getLogger("log.management.lost_markers")

Batch = RecordBatch | LegacyBatch
_PRODUCER_ID = 9
"""Its index among the fields of `HEADER`."""


class Undecided(NamedTuple):
    """A transaction whose marker may be lost, and whose outcome the log does not know."""

    producer_id: int
    first_offset: int
    is_aborted: bool = True
    """False if no lost offset was free for its marker, so that its producer's next marker decides it."""


def log_undecided(log: PartitionLog, undecided: Iterable[Undecided]) -> None:
    for each in undecided:
        logger.error(
            "%s: the transaction of producer %d at offset %d may have lost its marker, and %s",
            log.topic_partition,
            each.producer_id,
            each.first_offset,
            "counts as aborted" if each.is_aborted else "takes the outcome of that producer's next marker",
        )


def with_lost_markers(
    log: PartitionLog,
    check: SegmentCheck,
    lost: Sequence[range],
    kept: Callable[[], Iterable[Batch]],
    undecided: list[Undecided],
    *,
    is_compacted: bool,
) -> Iterator[Batch]:
    """The batches that the checked segment keeps, and the new markers between them.

    The transactions whose outcome is not known are added to `undecided`. Raises `OSError`.
    """
    outcomes = _Outcomes(log, check, kept(), undecided)
    producers, ahead = producers_before(log, check.base_offset, is_compacted=is_compacted), list(lost)

    def markers_below(offset: int) -> Iterator[RecordBatch]:
        while ahead and ahead[0].start < offset:
            for marker in outcomes.markers_in(ahead.pop(0), producers.entries()):
                load_producers(producers, (marker,))
                yield marker

    for batch in kept():
        yield from markers_below(batch.last_offset)
        if isinstance(batch, RecordBatch):
            load_producers(producers, (batch,))
        yield batch
    yield from markers_below(check.expected.offsets.stop)


def skip_lost_end(log: PartitionLog, end: int) -> list[Undecided]:
    """Have a log that has lost its end continue at the offset `end`, durably. Raises `StorageError`.

    The transactions that are open count as aborted, since their markers may be among the lost offsets. They are
    returned. Their new markers may take the log beyond `end`.
    """
    epoch = log.latest_epoch or 0
    with log.lock:
        opened = _open_among(log.producers.entries())
    for entry, _ in opened:
        log.append_as_follower(_marker(log.log_end_offset, epoch, entry, ControlType.ABORT).view)
    if log.log_end_offset < end:
        log.append_as_follower(_empty_batch(end - 1, epoch).view)
    log.flush()
    undecided = [Undecided(entry.producer_id, first) for entry, first in opened]
    log_undecided(log, undecided)
    return undecided


def outlived_aborts(log: PartitionLog, end: int, batches: Iterable[Batch]) -> dict[int, int]:
    """The first offsets, by producer, of the transactions in `batches` that the log aborts from `end` on, unindexed.

    Its cleaner has removed their records, and with them the index entries that would hide another copy's from readers.
    Raises `OSError`.
    """
    opened: dict[int, int] = {}
    for batch in batches:
        if isinstance(batch, RecordBatch) and batch.is_control:
            opened.pop(batch.producer_id, None)
        elif isinstance(batch, RecordBatch) and batch.is_transactional:
            opened.setdefault(batch.producer_id, batch.base_offset)
    found = {}
    with suppress(CorruptRecordError):  # the damage may hide another marker
        for segment in takewhile(lambda each: opened and not each.broken, log.local.segments.from_floor(end)):
            for batch in (parse_batch(data) for _, data in segment.records.batches()):
                batch.ensure_valid()
                if isinstance(batch, RecordBatch) and batch.is_control and batch.producer_id in opened:
                    first, marker = opened.pop(batch.producer_id), marker_of(batch)
                    if marker and marker[0].control_type is ControlType.ABORT and batch.delete_horizon_ms is not None:
                        found[batch.producer_id] = first
    return found


class _Outcomes:
    """What the rest of the log knows about the transactions of a segment."""

    def __init__(
        self, log: PartitionLog, check: SegmentCheck, batches: Iterable[Batch], undecided: list[Undecided]
    ) -> None:
        self._log = log
        self._undecided = undecided
        self._named = _named_producers(log, check)
        self._knows_aborts = all(each.undecided_from < 0 for each in check.damage)
        with log.lock:
            later = [*(stored_producers(log, check.expected.offsets.stop) or ()), *log.producers.entries()]
            self._outlasting = {(each.producer_id, each.current_txn_first_offset) for each in later}
            self._last_data_offsets = [each.last_data_offset for each in later]
        self._markers: dict[int, list[tuple[int, ControlType]]] = {}
        for batch in batches:
            if isinstance(batch, RecordBatch) and batch.is_control and (found := marker_of(batch)) is not None:
                self._markers.setdefault(batch.producer_id, []).append((batch.base_offset, found[0].control_type))

    def markers_in(self, lost: range, producers: Iterable[ProducerStateEntry]) -> list[RecordBatch]:
        """Make the markers and the empty batches that stand for the lost offsets.

        `producers` are as before those offsets. Only an abort's offset is known.
        """
        local, placed, unplaced = self._log.local, {}, []
        # A recovery rebuilds the producer state without the damaged batches, so a lost marker leaves it open there.
        trusts_state = self._knows_aborts or any(each in lost for each in self._last_data_offsets)
        unknown = []
        for entry, first in sorted(_open_among(producers), key=lambda each: each[0].producer_id not in self._named):
            aborts = local.collect_aborted(first, first + 1, local.segments.floor(lost.start))
            abort = next((each for each in aborts if each.producer_id == entry.producer_id), None)
            if abort is not None and abort.last_offset in lost:
                placed[abort.last_offset] = entry, ControlType.ABORT
            elif not (trusts_state and (entry.producer_id, first) in self._outlasting):
                if abort is None and not self._is_committed_later(entry, lost):
                    unplaced.append(entry)
                if not self._knows_aborts:
                    unknown.append((entry.producer_id, first, abort is not None))
        kind = ControlType.COMMIT if self._knows_aborts else ControlType.ABORT
        free = (offset for offset in reversed(lost) if offset not in placed)
        placed |= {offset: (entry, kind) for entry, offset in zip(unplaced, free, strict=False)}
        marked = {entry.producer_id for entry, _ in placed.values()}
        self._undecided += [Undecided(each, first, is_aborted or each in marked) for each, first, is_aborted in unknown]
        batches = {offset: _marker(offset, self._epoch_at(offset), *placed[offset]) for offset in placed}
        run_ends = (end - 1 for end in (*placed, lost.stop) if end - 1 in lost and end - 1 not in placed)
        batches |= {offset: _empty_batch(offset, self._epoch_at(offset)) for offset in run_ends}
        return [batches[offset] for offset in sorted(batches)]

    def _is_committed_later(self, entry: ProducerStateEntry, lost: range) -> bool:
        """Whether a transaction that the index does not have as aborted can use a later commit in place of its own."""
        later = (kind for offset, kind in self._markers.get(entry.producer_id, ()) if offset >= lost.stop)
        return self._knows_aborts and next(later, None) is ControlType.COMMIT

    def _epoch_at(self, offset: int) -> int:
        epoch = self._log.leader_epoch_cache.epoch_at(offset)
        return NO_LEADER_EPOCH if epoch is None else epoch


def _open_among(producers: Iterable[ProducerStateEntry]) -> list[tuple[ProducerStateEntry, int]]:
    """The producers that have an open transaction, each with its first offset."""
    return [(each, first) for each in producers if (first := each.current_txn_first_offset) is not None]


def _named_producers(log: PartitionLog, check: SegmentCheck) -> set[int]:
    """The producer ids in the first header of each damaged part. Raises `OSError`.

    They may be damaged too, so they only decide who comes first if there are more transactions than lost offsets.
    """
    if (segment := log.local.segments.get(check.base_offset)) is None:
        return set()
    file = segment.records.open()
    headers = (pread_around(file.fd, HEADER_SIZE, each.start)[0] for each in check.broken)
    return {HEADER.unpack(each)[_PRODUCER_ID] for each in headers if len(each) == HEADER_SIZE}


def _marker(offset: int, epoch: int, entry: ProducerStateEntry, kind: ControlType) -> RecordBatch:
    return RecordBatch(
        build_end_txn_marker(
            entry.producer_id,
            entry.producer_epoch,
            EndTxnMarker(kind, max(0, entry.coordinator_epoch)),
            entry.last_timestamp,
            base_offset=offset,
            partition_leader_epoch=epoch,
        )
    )


def _empty_batch(offset: int, epoch: int) -> RecordBatch:
    builder = BatchBuilder(base_offset=offset, partition_leader_epoch=epoch)
    builder.append(NO_TIMESTAMP, None, None)
    return RecordBatch(empty_batch(RecordBatch(builder.build())))
