"""Contract tests run on Odradek and on Apache Kafka: a test that fails on Kafka is wrong."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest
from tests.support.cluster import CLOCK, HOST, WITHOUT_KAFKA4, Cluster, running_cluster
from tests.support.consumer_member import RawMember, groups_everywhere, wait_assignable
from tests.support.consumer_protocol import KINDS, OFFSETS_PARTITIONS, SESSION_TIMEOUT_MS, running_consumer_cluster
from tests.support.kafka4 import running_kafka4
from tests.support.polling import eventually
from tests.support.secured import World, running_world
from tests.support.share_member import Queue


@pytest.fixture(scope="session")
def secured(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """A broker of each kind with an authorizer and short quota windows, shared by the tests of ACLs and quotas."""
    with running_world(zookeeper, tmp_path_factory.mktemp("secured")) as world:
        yield world


TOPICS = {"one": 4, "two": 4, "other": 2}


@pytest.fixture(scope="module", params=["odradek", "kafka"])
def cluster(
    request: pytest.FixtureRequest, zookeeper: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """One broker of each kind in turn, shared by the tests of a module; topics must have names of their own."""
    kind = request.param
    name = f"{request.module.__name__.rpartition('.')[2]}-{kind}"
    with running_cluster([kind], tmp_path_factory.mktemp(name), f"{zookeeper}/{name}") as cluster:
        yield cluster


@pytest.fixture(scope="session")
def clusters_without_kafka4(zookeeper, tmp_path_factory):
    """A function that gives the one broker of a kind, which starts when it is first asked for."""
    with ExitStack() as stack:

        @functools.cache
        def of_kind(kind):
            directory = tmp_path_factory.mktemp(f"without-kafka4-{kind}")
            connect = f"{zookeeper}/{directory.name}"
            return stack.enter_context(running_cluster([kind], directory, connect, WITHOUT_KAFKA4))

        yield of_kind


@pytest.fixture(params=["odradek", "kafka"])
def cluster_without_kafka4(request, clusters_without_kafka4):
    """One broker of each kind in turn that serves only Kafka 3.9's APIs. Files share it; change no setting."""
    return clusters_without_kafka4(request.param)


@pytest.fixture(scope="session", params=KINDS)
def consumer_cluster(
    request: pytest.FixtureRequest, zookeeper: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    """One broker that serves the consumer group protocol, of each kind in turn, shared by the tests of that protocol.

    Its coordinator is loaded and knows `TOPICS`; groups and further topics must have names of their own.
    """
    name = f"consumer-protocol-{request.param}"
    settings = {
        "group.consumer.migration.policy": "bidirectional",
        "group.consumer.session.timeout.ms": str(SESSION_TIMEOUT_MS),
    }
    # It starts again when the other kind was between, as for the next file; ZooKeeper must not know it from before.
    directory = tmp_path_factory.mktemp(name)
    with running_consumer_cluster(request.param, directory, f"{zookeeper}/{directory.name}", settings) as cluster:
        with cluster.client() as client:
            client.coordinator("any")
            for topic, partitions in TOPICS.items():
                cluster.create_topic(topic, partitions=partitions)

            def loaded() -> bool:
                groups = [f"warm-{number}" for number in range(20)]
                return not any(
                    client.call_coordinator(group, 0, DescribeGroupsRequest(groups=[group]), max_version=5)
                    .groups[0]
                    .error_code
                    for group in groups
                )

            eventually(loaded, "a loaded coordinator")
        with Connection(HOST, cluster.brokers[0].port, "contract", CLOCK) as connection:
            wait_assignable(connection, groups_everywhere(OFFSETS_PARTITIONS), list(TOPICS), sum(TOPICS.values()))
        yield cluster


@pytest.fixture
def connection(consumer_cluster: Cluster) -> Iterator[Connection]:
    """To the broker of `consumer_cluster`."""
    made = Connection(HOST, consumer_cluster.brokers[0].port, "contract", CLOCK)
    yield made
    made.close()


@pytest.fixture
def newcomer(connection: Connection, group: str) -> RawMember:
    """A member of the consumer protocol that reads `one` and has not joined yet."""
    return RawMember(connection, group, ["one"])


@pytest.fixture(scope="session", params=KINDS)
def kafka4(request, zookeeper, tmp_path_factory):
    """One broker with everything of Kafka 4 enabled. Tests share it, so each uses names of its own."""
    directory = tmp_path_factory.mktemp("kafka4")
    with running_kafka4(request.param, directory, f"{zookeeper}/{directory.name}") as cluster:
        yield cluster


@pytest.fixture
def new_queue(kafka4):
    with ExitStack() as stack:
        yield lambda *arguments, **configs: Queue(kafka4, stack, *arguments, **configs)
