"""A task fetches what its range needs."""

import pytest

from odradek.frames.records.decoder import next_offset_after
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.fetcher import PartitionFetcher
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.timer.clock import SystemClock
from tests.spark.test_byte_limit import produce_in_order
from tests.unit.spark_jobs.made_up import read_options

COUNT, SIZE, MIB = 30_000, 1000, 2**20


@pytest.fixture(scope="module")
def responses(cluster):
    """Returns the sizes of the responses for a range of offsets."""
    topic = produce_in_order(cluster, [SIZE] * COUNT, 1)
    options = read_options(**{"kafka.bootstrap.servers": cluster.bootstrap})
    with ClusterMetadata(options) as metadata:

        def fetch(start, end):
            part = Range(topic, 0, start, end)
            fetcher = PartitionFetcher(metadata, options, part, next_offset_after, SystemClock(), pytest.fail)
            return [len(each.records) for each in fetcher]

        yield fetch


@pytest.mark.parametrize("count", [1, 100, 2000, 10_000])
def test_a_part_of_a_backlog(responses, count):
    """The connector fetches a whole MiB at a time."""
    assert count * SIZE < sum(responses(1007, 1007 + count)) < 1.05 * count * SIZE + MIB / 8


def test_a_large_range_takes_few_requests(responses):
    sizes = responses(0, COUNT)
    assert len(sizes) <= 5
    assert max(sizes) > 7.9 * MIB
