import pytest

from tests.kubernetes.cluster import kubernetes


@pytest.fixture(scope="session")
def namespaces(tmp_path_factory):
    with kubernetes(tmp_path_factory.mktemp("node")) as make:
        yield make


@pytest.fixture
def streams(namespaces):
    """The namespace of the manual."""
    made = namespaces("streams")
    yield made
    made.delete()
