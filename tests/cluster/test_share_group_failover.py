"""A share group in a cluster of three: lag from other leaders, and a coordinator that stops."""

from __future__ import annotations

from odradek.network.protocol.errors import ErrorCode as E
from tests.support.cluster import running_cluster
from tests.support.kafka4 import KAFKA4
from tests.support.polling import eventually
from tests.support.share_groups import RawShareMember, alter, describe, offsets
from tests.support.wire import batch, connected, produce

SETTINGS = {**KAFKA4, "offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "3"}


def coordinator(cluster):
    def found():
        for broker in cluster.running:
            with connected(broker) as connection:
                if describe(connection, "g").error_code in (E.NONE, E.GROUP_ID_NOT_FOUND):
                    return broker
        return None

    return eventually(found, "a loaded coordinator")


def test_members_offsets_and_lag_survive_the_coordinator(zookeeper, tmp_path):
    with running_cluster(["odradek"] * 3, tmp_path, f"{zookeeper}/share-group-failover", SETTINGS) as cluster:
        topic = cluster.create_topic(partitions=3, replication_factor=3)
        for number in range(3):
            answers = (produce(each, topic, batch([b"x"] * 5), partition=number) for each in cluster.brokers)
            assert any(not answer.error_code for answer in answers)
        with cluster.client() as client:
            client.coordinator("g")
        first, expected = coordinator(cluster), {(topic, number): (number, 5 - number) for number in range(3)}
        with connected(first) as connection:
            assert alter(connection, "g", {topic: {0: 0, 1: 1, 2: 2}}) == dict.fromkeys(expected, E.NONE)
            assert offsets(connection, "g") == expected
            member = RawShareMember(connection, "g", topic).wait_for(3)
        first.stop()
        with connected(coordinator(cluster)) as member.connection:
            epoch = member.epoch
            assert (member.beat().member_epoch, len(member.owned)) == (epoch, 3)
            eventually(lambda: offsets(member.connection, "g") == expected, "the offsets from the new leaders")
