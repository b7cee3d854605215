"""What a response without records tells about sizes."""

import pytest

pytest.importorskip("pyarrow")

from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.spark_jobs.connector.sampler import _sampled


def test_batches_without_records_are_an_empty_sample():
    data = PartitionData(records=memoryview(gap_batch(0, 5000) + gap_batch(5000, 5001)))
    assert _sampled(TopicPartition("t", 0), data, 0, None) == (None, (("t", 0), [(5001, 0)]))
