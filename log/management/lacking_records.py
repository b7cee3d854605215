"""Compares a compacted log with another copy: either may have lost records without knowing.

Compaction explains a missing record if it was aborted, if a later one has its key, or if it is a tombstone whose key
has no value in the copy. The comparison errs towards a loss: the later record may be one that this replica lacks.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from hashlib import md5
from heapq import merge
from itertools import chain, islice
from operator import attrgetter
from typing import NamedTuple

from odradek.log.errors import LogError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import ControlType, control_type_of, iter_keys, iter_records
from odradek.log.segments.batch_scan import intact_in
from odradek.log.segments.txn_index import AbortedTxn

_RECORDS_PER_PASS = 500_000
"""Bounds the memory, to about 100 MB."""

_Batches = Iterable[RecordBatch | LegacyBatch]


class _Record(NamedTuple):
    offset: int
    key_digest: bytes
    has_value: bool


def lacking_offsets(
    own: _Batches,
    replacement: Callable[[], _Batches],
    aborted: Iterable[AbortedTxn],
    offsets: range,
    *,
    needs_keys: bool = True,
) -> Iterator[int]:
    """Yield the offsets of the records in `own` that `replacement` lacks for no reason.

    Only records at `offsets` count. `replacement` gives the whole log as it would be afterwards. Unless it
    `needs_keys`, the log may never have been compacted, so a record without a key counts too. Raises what the batches
    raise.
    """
    aborts: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for each in sorted(aborted, key=lambda each: each.first_offset):
        aborts[each.producer_id].append((each.first_offset, each.last_offset))

    def records(batches: _Batches) -> Iterator[_Record]:
        for batch in (each for each in batches if _is_visible(each, aborts)):
            with suppress(LogError):  # no consumer can read it either
                for offset, key, has_value in iter_keys(batch, STORED_DECOMPRESSION_LIMIT):
                    if key is not None and offset in offsets:
                        yield _Record(offset, md5(key, usedforsecurity=False).digest(), has_value)
                    elif offset in offsets and not needs_keys:
                        yield _Record(offset, offset.to_bytes(8), has_value=True)

    missing = _difference(records(own), records(replacement()))
    while newest := {each.key_digest: each for each in islice(missing, _RECORDS_PER_PASS)}:
        has_older_value: dict[bytes, bool] = {}
        for record in records(replacement()):
            if (lost := newest.get(record.key_digest)) is not None:
                if record.offset > lost.offset:
                    del newest[record.key_digest]
                else:
                    has_older_value[record.key_digest] = record.has_value
        yield from (each.offset for key, each in newest.items() if each.has_value or has_older_value.get(key))


def _is_visible(batch: RecordBatch | LegacyBatch, aborts: dict[int, list[tuple[int, int]]]) -> bool:
    if not isinstance(batch, RecordBatch):
        return True
    spans = aborts.get(batch.producer_id, []) if batch.is_transactional else []
    begun = bisect_right(spans, batch.last_offset, key=lambda span: span[0])
    return not batch.is_control and not (begun and batch.last_offset <= spans[begun - 1][1])


def _difference(own: Iterator[_Record], other: Iterator[_Record]) -> Iterator[_Record]:
    reached = -1
    for record in own:
        while reached < record.offset and (following := next(other, None)) is not None:
            reached = following.offset
        if reached != record.offset:
            yield record


def proves_loss(log: PartitionLog, start: int, gaps: Sequence[range], theirs: Callable[[], _Batches]) -> bool:
    """Whether no compaction of the log from `start` on could have left these gaps, whose batches are `theirs`.

    A cleaning goes from the start of the log, and keeps the newest committed record of each key. Raises `OSError`.
    """
    own = partial(batches_from, log, start)
    digests = set[bytes]()
    for offset, key in islice(chain.from_iterable(map(_keys, own())), _RECORDS_PER_PASS):
        if offset >= gaps[-1].start:
            break
        if key is None or (digest := md5(key, usedforsecurity=False).digest()) in digests:
            return True
        digests.add(digest)
    aborted = _aborted(merge(own(), theirs(), key=attrgetter("last_offset")))
    return next(lacking_offsets(theirs(), own, aborted, range(start, log.log_end_offset)), None) is not None


def batches_from(log: PartitionLog, offset: int) -> Iterator[RecordBatch | LegacyBatch]:
    """The intact batches that end at or above `offset`. Raises `OSError`."""
    for segment in log.local.segments.from_floor(offset):
        found = (each.batch for each in intact_in(segment.records, segment.base_offset))
        yield from (batch for batch in found if batch.last_offset >= offset)


def _keys(batch: RecordBatch | LegacyBatch) -> Iterator[tuple[int, bytes | None]]:
    if not (isinstance(batch, RecordBatch) and batch.is_control):
        with suppress(LogError):
            yield from ((offset, key) for offset, key, _ in iter_keys(batch, STORED_DECOMPRESSION_LIMIT))


def _aborted(batches: _Batches) -> Iterator[AbortedTxn]:
    """Yield the aborted transactions that the markers show, since a transaction index goes with its segment."""
    ends: dict[int, int] = {}
    for batch in batches:
        if isinstance(batch, RecordBatch) and batch.is_control:
            producer, marker = batch.producer_id, next(iter_records(batch), None)
            if marker is not None and control_type_of(marker.key) is ControlType.ABORT:
                yield AbortedTxn(producer, ends.get(producer, 0), batch.last_offset, 0)
            ends[producer] = batch.last_offset
