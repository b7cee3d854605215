"""The series of share groups in `/metrics`, on two brokers: one in each format."""

from __future__ import annotations

import re

import pytest

from odradek.client.groups.share_offsets import set_start_offsets
from odradek.dev.ports import free_ports
from odradek.log.topic_partition import TopicPartition
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.dashboard_load import named, scrape
from tests.support.kafka4 import KAFKA4, SETTINGS
from tests.support.metrics_page import share_section
from tests.support.polling import eventually
from tests.support.share_member import REJECT, ShareMember, new_group

FORMATS = ("odradek", "jmx-exporter")
PRUNE_SOON = {
    "share.coordinator.state.topic.prune.interval.ms": "200",
    "share.coordinator.cold.partition.snapshot.interval.ms": "200",
}


@pytest.fixture(scope="module")
def brokers(zookeeper, tmp_path_factory):
    ports = free_ports(len(FORMATS))
    own = {n: {"odradek.http.port": str(ports[n]), "odradek.metrics.format": form} for n, form in enumerate(FORMATS)}
    settings = {**KAFKA4, **SETTINGS, **PRUNE_SOON}
    directory = tmp_path_factory.mktemp("share-metrics")
    with running_cluster(["odradek"] * 2, directory, f"{zookeeper}/{directory.name}", settings, own) as cluster:
        yield cluster, ports


def test_lag_covers_the_partitions_of_all_leaders_and_share_coordinators(brokers):
    cluster, ports = brokers
    group, numbers = 'a "quoted"\\ group', range(6)
    cluster.create_topic("jobs", [[number % 2] for number in numbers])
    for number in numbers:
        wire.produce(cluster.brokers[number % 2], "jobs", wire.batch([b"job"] * 10), partition=number)
    with cluster.client() as client:
        set_start_offsets(client, group, {TopicPartition("jobs", number): number for number in numbers})

    def shown(name):
        found = [each for port in ports for each in named(scrape(port), f"kafka_sharegroup_{name}")]
        return [(labels.get("partition"), value) for labels, value in found if labels["sharegroup"] == group]

    eventually(lambda: shown("lag") == [(str(number), 10 - number) for number in numbers], "the lag")
    assert shown("start_offset") == [(str(number), number) for number in numbers]
    assert (shown("lag_sum"), shown("members")) == ([(None, 45)], [(None, 0)])
    assert not [each for port in ports for each in named(scrape(port), "kafka_consumergroup_members")]


@pytest.mark.parametrize("number", range(len(FORMATS)), ids=FORMATS)
def test_every_documented_series_is_exported(brokers, number):
    cluster, ports = brokers
    broker, topic = cluster.brokers[number], wire.fresh_name()
    cluster.create_topic(topic, [[number]])
    wire.produce(broker, topic, wire.batch([b"job"] * 3))
    usable = cluster.create_topic(f"dlq.{topic}", configs={"errors.deadletterqueue.group.enable": "true"})
    members = []
    with cluster.client() as client:
        for dead_letters in (usable, "missing"):
            groups = (new_group(broker, errors_deadletterqueue_topic_name=dead_letters) for _ in range(50))
            members.append(ShareMember(broker, next(g for g in groups if client.coordinator(g).id == number), topic))
            members[-1].acquire()
            assert members[-1].acknowledge((0, 0, REJECT)) == 0
        # Whichever broker has the members' state, this one gets some to write and to prune.
        spread = cluster.create_topic(partitions=24)
        for offset in (0, 1):
            set_start_offsets(client, topic, {TopicPartition(spread, each): offset for each in range(24)})
    documented = set(re.findall(r"`((?:kafka|odradek)_\w+)`", share_section()))
    assert len(documented) > 20

    def missing():
        return documented - {name for name, _ in scrape(ports[number])}

    eventually(lambda: not missing(), missing, timeout_s=30)
    for member in members:
        member.close()
