"""What a response without records tells about sizes."""

import pytest

pytest.importorskip("pyarrow")

from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.spark_jobs.connector.sampler import _sampled


def sample_of(*batches):
    data = PartitionData(records=memoryview(b"".join(batches)))
    _, (_, (sample,)) = _sampled(TopicPartition("t", 0), data, 0, None)
    return sample


def test_one_wide_gap_is_an_empty_sample():
    assert sample_of(gap_batch(0, 5000)) == (0, 5000, 0)


def test_many_batches_without_records_show_that_a_log_is_sparse():
    sample = sample_of(*(gap_batch(at, at + 1) for at in range(400)))
    assert sample.end == 400
    assert 0 < sample.density < 100
