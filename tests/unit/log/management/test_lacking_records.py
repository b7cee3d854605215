"""Which records another copy of a compacted log lacks without a reason."""

import pytest

from odradek.log.management import lacking_records
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import Record
from odradek.log.segments.txn_index import AbortedTxn
from tests.support.batches import build_batch

LOG = [(b"a", b"1"), (b"b", b"1"), (b"a", b"2"), (b"b", None), (b"a", b"aborted"), (b"c", b"1")]
ABORTED = [AbortedTxn(7, 4, 4, 5)]


def batches(offsets):
    for offset in offsets:
        fields = {"producer_id": 7, "producer_epoch": 0, "base_sequence": offset, "transactional": True}
        data = bytes(build_batch([Record(0, 1000, *LOG[offset])], **fields))
        yield RecordBatch(memoryview(offset.to_bytes(8) + data[8:]))


def lacking(kept, offsets=range(6)):
    return sorted(lacking_records.lacking_offsets(batches(range(6)), lambda: batches(kept), ABORTED, offsets))


@pytest.mark.parametrize(
    ("kept", "expected"),
    [
        pytest.param([0, 1, 2, 3, 4, 5], [], id="the same"),
        pytest.param([2, 3, 5], [], id="compacted"),
        pytest.param([2, 5], [], id="without the expired tombstone"),
        pytest.param([0, 5], [2], id="an older value returns"),
        pytest.param([1, 2, 5], [3], id="a deleted key returns"),
        pytest.param([4, 5], [2], id="an aborted record supersedes nothing"),
        pytest.param([], [2, 5], id="empty"),
    ],
)
def test_only_what_compaction_does_not_explain_is_lacking(kept, expected):
    assert lacking(kept) == expected


def test_records_below_the_log_start_offset_do_not_count():
    assert lacking([], range(3, 6)) == [5]


def test_no_loss_is_missed_in_several_passes(monkeypatch):
    monkeypatch.setattr(lacking_records, "_RECORDS_PER_PASS", 1)
    assert lacking([3]) == [0, 2, 5]
