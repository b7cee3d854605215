"""The cache of parsed transaction markers never answers for other bytes."""

import itertools

import pytest

from odradek.log.errors import InvalidRecordError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import BatchBuilder, ControlType, EndTxnMarker, build_end_txn_marker, marker_of


def control_batch(key, value):
    builder = BatchBuilder(producer_id=1, producer_epoch=0, transactional=True, control=True)
    builder.append(5, key, value)
    return RecordBatch(builder.build())


def test_each_marker_is_read_as_written():
    cases = itertools.product((ControlType.ABORT, ControlType.COMMIT), (0, 9), (0, 1 << 40), (0, 77))
    for kind, epoch, timestamp, offset in [*cases] * 2:
        marker = EndTxnMarker(kind, epoch)
        data = bytes(3) + build_end_txn_marker(1, 0, marker, timestamp, base_offset=offset)
        assert marker_of(RecordBatch(data, 3)) == (marker, timestamp)


@pytest.mark.parametrize("padding", [0, 500])
def test_control_records_of_any_size(padding):
    value = b"\0\0\0\0\0\3" + bytes(padding)
    assert marker_of(control_batch(b"\0\0\0\1", value)) == (EndTxnMarker(ControlType.COMMIT, 3), 5)
    assert marker_of(control_batch(b"\0\0\0\2", value)) is None
    with pytest.raises(InvalidRecordError):
        marker_of(control_batch(b"\0", value))
