"""Compares a compacted log with the other copy that is to replace it, which may have lost records without knowing.

Compaction explains a missing record if it was aborted, if a later one has its key, or if it is a tombstone whose key
has no value in the copy. The comparison errs towards a loss: the later record may be one that this replica lacks.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from hashlib import md5
from itertools import islice
from typing import NamedTuple

from odradek.log.errors import LogError
from odradek.log.files.txn_index import AbortedTxn
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.records.record import iter_keys

RECORDS_PER_PASS = 500_000
"""Bounds the memory, to about 100 MB."""

Batches = Iterable[RecordBatch | LegacyBatch]


class _Record(NamedTuple):
    offset: int
    key_digest: bytes
    has_value: bool


def lacking_offsets(
    own: Batches,
    replacement: Callable[[], Batches],
    aborted: Iterable[AbortedTxn],
    offsets: range,
    *,
    needs_keys: bool = True,
) -> Iterator[int]:
    """Of the records in `own` that `replacement` lacks for no reason. Only records at `offsets` count.

    `replacement` gives the whole log as it would be afterwards. Unless it `needs_keys`, the log may never have been
    compacted, so a record without a key counts too. Raises what the batches raise.
    """
    aborts: defaultdict[int, list[tuple[int, int]]] = defaultdict(list)
    for each in sorted(aborted, key=lambda each: each.first_offset):
        aborts[each.producer_id].append((each.first_offset, each.last_offset))

    def records(batches: Batches) -> Iterator[_Record]:
        for batch in (each for each in batches if _is_visible(each, aborts)):
            with suppress(LogError):  # no consumer can read it either
                for offset, key, has_value in iter_keys(batch, STORED_DECOMPRESSION_LIMIT):
                    if key is not None and offset in offsets:
                        yield _Record(offset, md5(key, usedforsecurity=False).digest(), has_value)
                    elif offset in offsets and not needs_keys:
                        yield _Record(offset, offset.to_bytes(8), has_value=True)

    missing = _difference(records(own), records(replacement()))
    while newest := {each.key_digest: each for each in islice(missing, RECORDS_PER_PASS)}:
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
