"""The limit on the entries of what clients send, and the cluster that fits within it."""

import pytest

from odradek.network.protocol.codec import bounded
from odradek.network.protocol.codec.primitives import encode_unsigned_varint
from odradek.network.protocol.errors import TooManyEntriesError
from odradek.network.protocol.header import decode_request_header
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataTopicState,
)
from odradek.network.protocol.replica_tags import MARK

LIMIT = 5_000


@pytest.fixture
def limited(monkeypatch):
    """Decodes with a hundredth of the limit."""
    monkeypatch.setattr(bounded, "MAX_ENTRIES", LIMIT)

    def decode(message, version):
        data = message.encode(version)
        return bounded.compile_bounded(type(message), version)(data, 0, len(data))[0]

    return decode


def metadata(partitions, replicas):
    brokers = list(range(replicas))
    state = UpdateMetadataPartitionState(isr=brokers, replicas=brokers, offline_replicas=brokers, unknown_tags=MARK)
    topic = UpdateMetadataTopicState(topic_name="t", partition_states=[state])
    return UpdateMetadataRequest(topic_states=[topic] * partitions)


def test_the_largest_request_of_a_controller_fits(limited):
    """It stands for 160,000 topics of one partition, each offline with seven replicas."""
    assert limited(metadata(1_600, 7), 8) == metadata(1_600, 7)


def test_lists_of_replicas_have_a_limit_too(limited):
    with pytest.raises(TooManyEntriesError):
        limited(metadata(2, 2 * LIMIT), 8)


@pytest.mark.parametrize("size", [0, 9], ids=["small", "large"])
def test_the_entries_of_all_arrays_count_together(limited, size):
    topic = TopicProduceData(name="t", partition_data=[PartitionProduceData(records=bytes(size))] * 9)
    assert len(limited(ProduceRequest(topic_data=[topic] * (LIMIT // 10)), 9).topic_data) == LIMIT // 10
    with pytest.raises(TooManyEntriesError):
        limited(ProduceRequest(topic_data=[topic] * (LIMIT // 10) + [TopicProduceData(name="t")]), 9)


def test_tagged_fields_count(limited):
    with pytest.raises(TooManyEntriesError):
        limited(ApiVersionsRequest(unknown_tags=dict.fromkeys(range(LIMIT + 1), b"")), 3)
    with pytest.raises(TooManyEntriesError):
        decode_request_header(bytes.fromhex("0012000300000001ffff") + encode_unsigned_varint(LIMIT) + bytes(2 * LIMIT))


def test_a_subscription_inside_a_request_has_the_limit():
    count = bounded.MAX_ENTRIES + 1
    with pytest.raises(TooManyEntriesError):
        ConsumerProtocolSubscription.decode_from(count.to_bytes(4) + bytes(2 * count + 4), 0, 0)
