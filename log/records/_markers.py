"""Reading transaction markers. A transaction writes the same one to each of its partitions, so it is parsed once."""

from __future__ import annotations

from functools import lru_cache
from struct import Struct
from typing import Final

from odradek.log.records.batch import ATTRIBUTES_OFFSET, LOG_OVERHEAD, RecordBatch
from odradek.log.records.record import EndTxnMarker, iter_records, parse_end_txn_marker

_MAX_CACHED_BYTES: Final = 128
"""Of a batch. A marker has 78."""
_START: Final = Struct(">8xi9x")  # what precedes the attributes, of which parsing needs only the length


def marker_of(batch: RecordBatch) -> tuple[EndTxnMarker, int] | None:
    """The marker in a control batch, and its timestamp. Raises InvalidRecordError.

    None for another type of control record, and for the empty batch that compaction leaves.
    """
    view = batch.view
    return _parse(batch) if len(view) > _MAX_CACHED_BYTES else _parse_cached(bytes(view[ATTRIBUTES_OFFSET:]))


@lru_cache(maxsize=64)
def _parse_cached(content: bytes) -> tuple[EndTxnMarker, int] | None:
    return _parse(RecordBatch(_START.pack(_START.size + len(content) - LOG_OVERHEAD) + content))


def _parse(batch: RecordBatch) -> tuple[EndTxnMarker, int] | None:
    for record in iter_records(batch):
        marker = parse_end_txn_marker(record)
        return None if marker is None else (marker, record.timestamp)
    return None
