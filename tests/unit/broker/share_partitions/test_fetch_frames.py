"""The encoder of ShareFetch responses without errors, and of a coordinator's batch, beside the general ones."""

from random import Random

import pytest

from odradek.broker.api.share_fetch import _encode_success
from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.broker.share_partitions.partition import Acquired
from odradek.log.records.batch import NO_SEQUENCE
from odradek.log.records.record import BatchBuilder, encode_record
from odradek.network.protocol.header import RequestHeader, encode_response
from odradek.network.protocol.messages.share_fetch import (
    AcquiredRecords,
    LeaderIdAndEpoch,
    PartitionData,
    ShareFetchableTopicResponse,
    ShareFetchResponse,
)


class Records(bytes):
    size = property(len)


def a_partition(random):
    ranges = [(first, first + 4, random.randrange(1, 9)) for first in range(0, random.choice((5, 15, 700)), 5)]
    records = Records(random.randbytes(random.choice((61, 126, 127, 20_000))))
    return random.randrange(1 << 20), random.choice((None, Acquired(records, ranges, 0)))


def partition_data(index, acquired):
    data = PartitionData(partition_index=index, current_leader=LeaderIdAndEpoch(leader_id=-1, leader_epoch=-1))
    if acquired is not None:
        data.records = bytes(acquired.records)
        data.acquired_records = [
            AcquiredRecords(first_offset=first, last_offset=last, delivery_count=count)
            for first, last, count in acquired.ranges
        ]
    return data


@pytest.mark.parametrize("version", range(ShareFetchResponse.MIN_VERSION, ShareFetchResponse.MAX_VERSION + 1))
def test_a_response_without_errors_equals_the_codec(version):
    random, header = Random(version), RequestHeader(ShareFetchResponse.API_KEY, version, 77, "c")
    for sizes in ([], [1], [1], [1], [2], [3, 1, 4], [127], [1] * 127):
        topics = [(random.randbytes(16), [a_partition(random) for _ in range(size)]) for size in sizes]
        responses = [
            ShareFetchableTopicResponse(topic_id=topic_id, partitions=[partition_data(*each) for each in partitions])
            for topic_id, partitions in topics
        ]
        expected = encode_response(header, ShareFetchResponse(acquisition_lock_timeout_ms=30_000, responses=responses))
        assert b"".join(_encode_success(77, 30_000, topics)) == expected


@pytest.mark.parametrize("value", [None, b"value"])
def test_a_batch_of_share_state_equals_the_general_builder(value):
    builder = BatchBuilder()
    builder.append(1_234, b"key", value)
    assert plain_batch(encode_record(0, 0, b"key", value), 1, 1_234, NO_SEQUENCE) == builder.build()
