"""The checks of stored batches before the broker acts on them: compacts, uploads or loads them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from odradek.log.errors import CorruptRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch

_Batch = RecordBatch | LegacyBatch


def verified(batches: Iterable[_Batch], offsets: range) -> Iterator[_Batch]:
    """The batches, which must be intact and lie within `offsets`, in order. Raises `CorruptRecordError`.

    The checksum covers neither the magic nor the base offset. Only the next batch shows that a base offset is too
    high, so each batch is handed out once the next has passed.
    """
    following, held = offsets.start, None
    for batch in batches:
        batch.ensure_valid()
        if batch.magic > 2:
            raise CorruptRecordError(f"unknown record format: magic {batch.magic}")
        first = batch.base_offset if batch.magic == 2 else batch.last_offset
        if not following <= first <= batch.last_offset < offsets.stop:
            expected = f"{following} to {offsets.stop - 1}"
            raise CorruptRecordError(f"a batch with offsets {first} to {batch.last_offset} is not within {expected}")
        if held is not None:
            yield held
        following, held = batch.last_offset + 1, batch
    if held is not None:
        yield held
