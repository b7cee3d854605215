import pytest

from tests.differential import brokers


@pytest.fixture(scope="module")
def ours(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("differential")
    with brokers.running_odradek(directory, f"{zookeeper}/{directory.name}") as broker:
        yield broker
