"""Brokers 1 to 3 have all replicas, and the first portion is four partitions. The first to start is the controller."""

import logging
from collections import Counter
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from odradek.controller.channel.manager import BrokerChannel
from odradek.controller.events import portions
from odradek.controller.zk.znodes import paths
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreateTopicsRequest,
)
from tests.simulation.isolated.scripted import Scripted
from tests.simulation.isolated.site import CONFIG
from tests.simulation.real.brokers import SYNCS, Cluster
from tests.simulation.real.scripted_site import TP
from tests.simulation.tiered.run import import_tiering
from tests.support import wire

QUIET = 24


class Sent(NamedTuple):
    broker: int
    kind: str
    partitions: list[TopicPartition]


class ManyPartitions(Scripted):
    def create_topic_of(self, name, count):
        """Brokers 1, 2 and 3 lead in turn."""
        topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1)
        topic.assignments = [
            CreatableReplicaAssignment(partition_index=each, broker_ids=[1 + (each + at) % 3 for at in range(3)])
            for each in range(count)
        ]
        self.ask(self.controller, CreateTopicsRequest(topics=[topic], timeout_ms=3_000), 4)
        self.pause(500)
        self.partitions += (made := [TopicPartition(name, each) for each in range(count)])
        return made

    def touch(self, partition):
        request = wire.produce_request(partition.topic, wire.batch([b"x"]), partition=partition.partition)
        assert self.answer(self.send(self.cluster.state_of(partition).leader, request, 9, 10)).codes == set()

    def record_requests(self):
        """From now on `sent` has the controller's requests that name partitions."""
        self.sent, put = [], BrokerChannel.put

        def record(channel, request, *more):
            named = [
                TopicPartition(topic.topic_name, state.partition_index)
                for topic in request.topic_states
                for state in topic.partition_states
            ]
            if named:
                self.sent.append(Sent(channel.broker.id, type(request).__name__.removesuffix("Request"), named))
            put(channel, request, *more)

        self.patch(BrokerChannel, "put", record)

    def requests(self, broker, kind="LeaderAndIsr"):
        return [each.partitions for each in self.sent if (each.broker, each.kind) == (broker, kind)]

    def states(self):
        return {each: self.cluster.state_of(each) for each in self.partitions}

    def versions(self):
        return Counter(
            {each: self.cluster.zookeeper.nodes[paths.partition_state(each)].version for each in self.partitions}
        )

    def until_left(self, *numbers):
        self.wait(lambda: all(set(each.isr).isdisjoint(numbers) for each in self.states().values()))

    def slow_syncs(self, ms):
        for number in self.up:
            self.cluster.brokers[number].session.sync_ms = ms

    def manager(self, number):
        return self.cluster.brokers[number].server.replica_manager


@pytest.fixture
def start(tmp_path, caplog):
    def start(order=(4, 1, 2, 3), settings=None):
        config = (
            CONFIG
            | {"zookeeper.session.timeout.ms": "6000", "controller.socket.timeout.ms": "30000", SYNCS: "false"}
            | (settings or {})
        )
        site = ManyPartitions(stack.enter_context(Cluster(0, tmp_path, 4, config)), Counter())
        site.caplog, site.partitions = caplog, [TP]
        site.patch(portions, "SIZE", 4)
        site.install(order)
        for partition in site.create_topic_of("idle", QUIET):
            site.touch(partition)
        site.pause(10_000)
        site.record_requests()
        caplog.clear()
        return site

    import_tiering()
    caplog.set_level(logging.INFO)
    with ExitStack() as stack:
        yield start


@pytest.fixture
def site(start):
    return start()
