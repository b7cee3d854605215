"""Metadata responses from kept encodings."""

from types import SimpleNamespace

import pytest

from odradek.broker.api import metadata
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.leader.isolation import Isolation
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.network.protocol.messages.update_metadata import UpdateMetadataPartitionState, UpdateMetadataTopicState
from tests.unit.broker.cluster.test_metadata_cache import told


def update(cache, brokers, **leaders):
    request = told(*brokers)
    for name, leader in leaders.items():
        states = [UpdateMetadataPartitionState(partition_index=0, leader=leader, replicas=[1, 2], isr=[1, 2])]
        request.topic_states.append(
            UpdateMetadataTopicState(topic_name=name, topic_id=name.encode() * 16, partition_states=states)
        )
    cache.update(request, 8)


@pytest.mark.parametrize("version", range(MetadataResponse.MAX_VERSION + 1))
def test_a_topic_is_encoded_again_only_when_it_or_the_brokers_change(version):
    cache = MetadataCache(1)
    broker = SimpleNamespace(metadata_cache=cache, cluster_id="c", authorizer=SimpleNamespace(allows_everything=True))
    broker.loopback_hint = SimpleNamespace(consider=lambda connection: None)
    broker.isolation = Isolation()

    def ask(listener="PLAINTEXT"):
        connection = SimpleNamespace(listener_name=listener)
        call = SimpleNamespace(
            request=MetadataRequest(topics=None), broker=broker, version=version, connection=connection
        )
        response = metadata.handle(call)
        encoded, response.topics = response.encode(version), list(response.topics)
        assert encoded == response.encode(version)
        return {topic.name: topic for topic in response.topics}

    update(cache, (1, 2), a=1, b=1)
    first = ask()
    update(cache, (1, 2), b=2)
    second = ask()
    assert second["a"] is first["a"]
    assert second["b"].partitions[0].leader_id == 2
    assert ask("OTHER")["a"].partitions[0].leader_id == -1
    update(cache, (2,), b=-2)
    assert [(name, topic.partitions[0].leader_id) for name, topic in ask().items()] == [("a", -1)]
