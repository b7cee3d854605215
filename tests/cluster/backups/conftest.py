"""Two clusters that all tests of this folder share. Both have an authorizer, and allow whatever has no ACL."""

import pytest

import odradek
from tests.support.backups import SECURED, Site, take_small_steps

SETTINGS = {**SECURED, "log.retention.check.interval.ms": 200}


@pytest.fixture(scope="package")
def first_cluster():
    with odradek.Cluster(config=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="package")
def second_cluster():
    with odradek.Cluster(config=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def site(first_cluster, tmp_path):
    """An empty cluster."""
    yield (found := Site(first_cluster, tmp_path / "backup"))
    found.clear()


@pytest.fixture
def other(second_cluster, tmp_path):
    """Another one, with the same backup."""
    yield (found := Site(second_cluster, tmp_path / "backup"))
    found.clear()


@pytest.fixture
def small_steps(monkeypatch):
    """A command fetches and stores one batch at a time, and does not wait for the signs of life of a killed one."""
    take_small_steps(monkeypatch)
