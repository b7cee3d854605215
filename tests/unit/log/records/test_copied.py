"""Copied batches are checked for their framing, and their gaps are neither given up nor compacted."""

import pytest

from odradek.log.errors import CorruptRecordError, InvalidRecordError
from odradek.log.records.batch import RecordBatch, header_for
from odradek.log.records.stored_checks import gap_batch, is_complete, is_given_up, shows_compaction
from odradek.log.records.validation.copied import check_copied
from tests.support.filling import copied


@pytest.mark.parametrize(
    ("data", "error"),
    [
        (b"", CorruptRecordError),
        (copied(5)[:-1], CorruptRecordError),
        (copied(5) + b"rest", CorruptRecordError),
        (copied(5)[:8] + b"\xff" * 4 + copied(5)[12:], CorruptRecordError),
        (copied(5)[:16] + b"\x01" + copied(5)[17:], CorruptRecordError),
        (header_for(b"junk", 1, 7, 0, 0, 0, base_offset=5) + b"junk", CorruptRecordError),
        (header_for(b"junk", 1, 0, 0, 0, 0, base_offset=5) + b"junk", InvalidRecordError),
        (header_for(b"junk", 2, 1, 0, 0, 0, base_offset=5) + b"junk", InvalidRecordError),
        (header_for(b"", 0, 0, -1, 0, 0, base_offset=5), InvalidRecordError),
        (copied(4), InvalidRecordError),
        (copied(5, 6) + copied(6), InvalidRecordError),
        (copied(2**63 - 1), InvalidRecordError),
        (copied(5, producer_id=3, producer_epoch=0, base_sequence=0), InvalidRecordError),
    ],
    ids=lambda each: "",
)
def test_a_faulty_batch_is_refused(data, error):
    with pytest.raises(error):
        check_copied(memoryview(data), 5)


def test_a_gap_is_neither_given_up_nor_compacted():
    gap = RecordBatch(gap_batch(5, 9))
    assert not is_given_up(gap)
    assert not shows_compaction(gap, 5)
    assert is_complete(copied(4) + gap_batch(5, 9) + copied(9), 4)
    assert shows_compaction(gap, 4), "a repair must accept the unused offsets before it"
