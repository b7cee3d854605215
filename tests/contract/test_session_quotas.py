"""A consumer's quota counts the partitions that a response names, and not those that its fetch session leaves out."""

from __future__ import annotations

import pytest

from odradek.network.client.connection import Connection
from odradek.network.protocol.messages import alter_client_quotas as quotas
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from tests.support import wire
from tests.support.cluster import CLOCK, HOST
from tests.support.polling import eventually

PARTITIONS = 200
QUOTA = 100_000.0
FETCHES = 300
"""If each were charged for all partitions, they would come to twice the megabyte that a new client may use at once."""


@pytest.fixture(scope="module")
def topic(cluster):
    entity = [quotas.EntityData(entity_type="client-id", entity_name=None)]
    entry = quotas.EntryDataRequest(entity=entity, ops=[quotas.OpData(key="consumer_byte_rate", value=QUOTA)])
    assert not wire.call(cluster.brokers[0], quotas.AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code
    probe = cluster.create_topic()
    wire.produce(cluster.brokers[0], probe, wire.batch([bytes(900_000)]))
    eventually(lambda: wire.call(cluster.brokers[0], wire.fetch_request(probe, 0), 12).throttle_time_ms, "the quota")
    return cluster.create_topic(partitions=PARTITIONS)


def request(topic, offsets, session_id, epoch):
    rows = [FetchPartition(partition=n, fetch_offset=at, partition_max_bytes=1 << 20) for n, at in offsets.items()]
    topics = [FetchTopic(topic=topic, partitions=rows)] if rows else []
    return FetchRequest(max_wait_ms=0, min_bytes=1, session_id=session_id, session_epoch=epoch, topics=topics)


@pytest.mark.parametrize("load", ["idle", "trickle"])
def test_a_wide_session_is_not_throttled(cluster, topic, load):
    (broker,) = cluster.brokers
    with Connection(HOST, broker.port, load, CLOCK) as connection:
        session_id = connection.call(request(topic, dict.fromkeys(range(1, PARTITIONS), 0), 0, 0), 12).session_id
        for epoch in range(1, FETCHES):
            offsets = {}
            if load == "trickle":
                offsets[0] = wire.produce(broker, topic, wire.batch([bytes(100)])).base_offset
            response = connection.call(request(topic, offsets, session_id, epoch), 12)
            named = [each.partition_index for topic in response.responses for each in topic.partitions]
            assert (response.error_code, response.throttle_time_ms, named) == (0, 0, list(offsets))


def test_the_same_partitions_without_a_session_are_throttled(cluster, topic):
    whole = request(topic, dict.fromkeys(range(1, PARTITIONS), 0), 0, -1)
    with Connection(HOST, cluster.brokers[0].port, "sessionless", CLOCK) as connection:
        eventually(lambda: any(connection.call(whole, 12).throttle_time_ms for _ in range(FETCHES)), "a throttle")
