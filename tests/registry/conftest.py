"""One broker for the suite. Each registry has a topic of its own."""

import itertools

import pytest

from tests.support.cluster import running_cluster
from tests.support.registry import Registry, running_registry

_numbers = itertools.count()


@pytest.fixture(scope="package")
def cluster(zookeeper, tmp_path_factory):
    with running_cluster(
        ["odradek"], tmp_path_factory.mktemp("brokers"), f"{zookeeper}/registry-{next(_numbers)}"
    ) as c:
        yield c


@pytest.fixture(scope="module")
def registry(cluster, tmp_path_factory):
    """Shared by the tests of a file, which keep apart by subject or context."""
    directory = tmp_path_factory.mktemp("registry")
    with running_registry(cluster.bootstrap, directory, f"--topic=_schemas{next(_numbers)}") as instance:
        yield instance


@pytest.fixture
def topic():
    return f"_schemas{next(_numbers)}"


@pytest.fixture
def make_registry(cluster, topic, tmp_path):
    """Makes instances on the test's topic, which are not started yet, and kills them at the end."""
    made = []

    def make(*arguments, topic=topic, **options):
        directory = tmp_path / f"registry-{len(made)}"
        made.append(Registry(cluster.bootstrap, directory, f"--topic={topic}", *arguments, **options))
        return made[-1]

    yield make
    for each in made:
        each.kill()
