import pytest

from tests.own_client.topics import Topic
from tests.support.sasl import running_sasl_cluster


@pytest.fixture(scope="package")
def cluster(zookeeper, tmp_path_factory):
    with running_sasl_cluster(["odradek"] * 2, tmp_path_factory.mktemp("client"), f"{zookeeper}/client") as running:
        yield running


@pytest.fixture
def client(cluster):
    with cluster.client() as opened:
        yield opened


@pytest.fixture
def topic(cluster):
    """Broker 0 leads both of its partitions."""
    return Topic(cluster)
