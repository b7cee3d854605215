"""Configs of groups outlive the broker."""

from __future__ import annotations

from pathlib import Path

from odradek.network.client.connection import Connection
from tests.support.cluster import CLOCK, HOST, Cluster
from tests.support.configs import GROUP
from tests.support.consumer_member import RawMember
from tests.support.consumer_protocol import running_consumer_cluster
from tests.support.polling import eventually


def interval(cluster: Cluster) -> int:
    """What a member is told as soon as the coordinator lets it in."""
    with cluster.client() as client:
        client.coordinator("g")
    with Connection(HOST, cluster.brokers[0].port, "test", CLOCK) as connection:
        member = RawMember(connection, "g", ["t"])
        eventually(lambda: member.full(0).error_code == 0, "the coordinator is loaded")
        found = member.beat().heartbeat_interval_ms
        member.leave()
    return found


def test_a_broker_that_starts_knows_them(zookeeper: str, tmp_path: Path) -> None:
    with running_consumer_cluster("odradek", tmp_path, f"{zookeeper}/group-configs-restart") as cluster:
        cluster.create_topic("t")
        (broker,) = cluster.brokers
        cluster.alter_configs(GROUP, "g", {"consumer.heartbeat.interval.ms": "700"})
        broker.stop()
        broker.start()
        cluster.wait_ready()
        assert interval(cluster) == 700
