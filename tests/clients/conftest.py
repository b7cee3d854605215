"""One Odradek broker for the tests of client libraries, shared by the tests of a module."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from tests.clients.group_harness import Members
from tests.support.cluster import Cluster, running_cluster


@pytest.fixture(scope="module")
def cluster(
    request: pytest.FixtureRequest, zookeeper: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Cluster]:
    name = f"{request.module.__name__.rpartition('.')[2]}-clients"
    settings = {
        "group.min.session.timeout.ms": "1000",
        "offsets.topic.num.partitions": "5",
        # A dozen members that start at once let the broker wait.
        "zookeeper.session.timeout.ms": "10000",
    }
    with running_cluster(["odradek"], tmp_path_factory.mktemp(name), f"{zookeeper}/{name}", settings) as cluster:
        yield cluster


@pytest.fixture
def members(cluster: Cluster) -> Iterator[Members]:
    made = Members(cluster.bootstrap)
    try:
        yield made
    finally:
        made.stop()


@pytest.fixture
def create_topic(cluster: Cluster) -> Callable[..., str]:
    """Create a topic with so many partitions and a name of its own."""

    return lambda partitions=1, name=None: cluster.create_topic(name, partitions=partitions)
