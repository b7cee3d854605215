"""A partition that has never held a record waits for a producer's first batch."""

import pytest

from odradek.log.partition.appends import append_as_leader
from odradek.log.producers._first_batches import MAX_PRODUCERS, REPEAT_MS, EarlierBatchExpectedError
from odradek.log.records.record import Record
from odradek.log.records.validation import AppendOrigin
from tests.support.batches import build_batch
from tests.unit.log.harness import Harness

WAIT, LONG_WAIT = REPEAT_MS, 30_000


def takes(log, sequence, producer=1):
    batch = build_batch([Record(0, 1000, b"k", b"v")], producer_id=producer, producer_epoch=0, base_sequence=sequence)
    try:
        append_as_leader(log, batch, 0, AppendOrigin.CLIENT)
    except EarlierBatchExpectedError:
        return False
    return True


def announce(harness, log, producer, sequence):
    """Afterwards an empty log takes that first sequence."""
    assert not takes(log, sequence, producer)
    harness.clock.advance(REPEAT_MS)


@pytest.mark.parametrize(
    ("steps", "stored"),
    [
        pytest.param([1, 2, 1, 0, 1, 2], [0, 1, 2], id="the first batch failed once"),
        pytest.param([5, 6, WAIT, 6, 5, 6], [5, 6], id="the topic was recreated"),
        pytest.param([6, WAIT, 5, 6, 5, WAIT, 5, 6], [5, 6], id="both"),
        pytest.param([5, "other", 6, WAIT, 5, 6], [5, 6], id="another producer writes in between"),
        pytest.param([5, LONG_WAIT, 6, WAIT, 6], [6], id="the producer has given a batch up"),
        pytest.param(["other", 5], [5], id="the partition has held a record"),
    ],
)
def test_no_batch_overtakes_an_earlier_one(tmp_path, steps, stored):
    harness = Harness(tmp_path)
    log, taken = harness.open(), []
    for step in steps:
        if step in (WAIT, LONG_WAIT):
            harness.clock.advance(step)
        elif step == "other":
            assert takes(log, 0, producer=2)
        elif takes(log, step):
            taken.append(step)
    assert taken == stored


def test_beyond_the_limit_a_producer_is_accepted_as_by_kafka(tmp_path):
    log = Harness(tmp_path).open()
    assert [takes(log, 5, producer) for producer in range(MAX_PRODUCERS + 1)] == [False] * MAX_PRODUCERS + [True]
