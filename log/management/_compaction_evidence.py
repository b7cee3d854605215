"""Whether a log was ever compacted, whatever its `cleanup.policy` is now.

The cleaner records that in the seals that it writes, and the check of a segment adds it to every other seal from what
the batches show. So a copy of a compacted log has the record too. Apache Kafka and earlier releases remove the seals,
or drop the field from those that they write. The functions raise `StorageError`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from hashlib import md5
from heapq import merge
from itertools import chain, islice
from operator import attrgetter

from odradek.log.errors import LogError
from odradek.log.files._batch_scan import intact_in
from odradek.log.files._seals import UNKNOWN, read_seal
from odradek.log.files.txn_index import AbortedTxn
from odradek.log.management._lacking_records import RECORDS_PER_PASS, Batches, lacking_offsets
from odradek.log.management.manager import LogManager
from odradek.log.partition._inspection import gaps_between
from odradek.log.partition._missing import Cause, overlaps
from odradek.log.partition._scrubbing import scrub_segment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import ControlType, control_type_of, iter_keys, iter_records


def compacted_below(logs: LogManager, log: PartitionLog, *, reads: bool) -> int:
    """The end of the last segment that is known to be compacted; 0 without one.

    If it `reads`, it checks the segments whose seals do not tell. Gaps between segments do not count.
    """
    cleaned, end = logs.first_dirty_offset(log), log.log_end_offset
    for segment in reversed(log.segments):
        if end <= max(cleaned, log.local_log_start_offset):
            break
        base = segment.base_offset
        seal = log.reading(partial(read_seal, log.directory, base))
        if reads and (seal is None or seal.compacted == UNKNOWN):
            check = scrub_segment(log, base)
            if check is None and base < end:
                return end  # it has just been replaced or cut
            seal = None if check is None else check.seal
        if seal is not None and seal.compacted == 1:
            return end
        end = base
    return cleaned if cleaned > log.local_log_start_offset else 0


def maybe_compacted_below(logs: LogManager, log: PartitionLog, *, reads: bool) -> int:
    """As `compacted_below`, but a gap between segments counts as compaction unless it is proven damage."""
    known = compacted_below(logs, log, reads=reads)
    gaps = log.reading(lambda: gaps_between(log.local.segments, log.local_log_start_offset))
    ends = (gap.stop for gap in gaps if not overlaps(gap, log.missing.of(Cause.DAMAGE)))
    return max(known, max(ends, default=0))


def proves_loss(log: PartitionLog, start: int, gaps: Sequence[range], theirs: Callable[[], Batches]) -> bool:
    """Whether no compaction of the log from `start` on could have left these gaps, whose batches are `theirs`.

    A cleaning goes from the start of the log, and keeps the newest committed record of each key. Raises `OSError`.
    """

    def own() -> Batches:
        for segment in log.local.segments.from_floor(start):
            found = (each.batch for each in intact_in(segment.records, segment.base_offset))
            yield from (batch for batch in found if batch.last_offset >= start)

    digests = set[bytes]()
    for offset, key in islice(chain.from_iterable(map(_keys, own())), RECORDS_PER_PASS):
        if offset >= gaps[-1].start:
            break
        if key is None or (digest := md5(key, usedforsecurity=False).digest()) in digests:
            return True
        digests.add(digest)
    aborted = _aborted(merge(own(), theirs(), key=attrgetter("last_offset")))
    return next(lacking_offsets(theirs(), own, aborted, range(start, log.log_end_offset)), None) is not None


def _keys(batch: RecordBatch | LegacyBatch) -> Iterator[tuple[int, bytes | None]]:
    if not (isinstance(batch, RecordBatch) and batch.is_control):
        with suppress(LogError):
            yield from ((offset, key) for offset, key, _ in iter_keys(batch, STORED_DECOMPRESSION_LIMIT))


def _aborted(batches: Batches) -> Iterator[AbortedTxn]:
    """By the markers, since a transaction index goes with its segment."""
    ends: dict[int, int] = {}
    for batch in batches:
        if isinstance(batch, RecordBatch) and batch.is_control:
            producer, marker = batch.producer_id, next(iter_records(batch), None)
            if marker is not None and control_type_of(marker.key) is ControlType.ABORT:
                yield AbortedTxn(producer, ends.get(producer, 0), batch.last_offset, 0)
            ends[producer] = batch.last_offset
