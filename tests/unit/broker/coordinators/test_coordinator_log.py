"""The batch that a coordinator writes."""

import pytest

from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.log.records.batch import NO_SEQUENCE
from odradek.log.records.record import BatchBuilder, encode_record


@pytest.mark.parametrize("value", [None, b"value"])
def test_a_batch_of_share_state_equals_the_general_builder(value):
    builder = BatchBuilder()
    builder.append(1_234, b"key", value)
    assert plain_batch(encode_record(0, 0, b"key", value), 1, 1_234, NO_SEQUENCE) == builder.build()
