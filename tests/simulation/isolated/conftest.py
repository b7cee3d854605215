import logging
from collections import Counter
from contextlib import ExitStack

import pytest

from tests.simulation.isolated.scripted import Scripted
from tests.simulation.isolated.site import CONFIG
from tests.simulation.real import brokers
from tests.simulation.tiered.run import import_tiering


@pytest.fixture
def start(tmp_path, caplog):
    def start(settings=None, prepare=lambda cluster: None):
        cluster = stack.enter_context(brokers.Cluster(0, tmp_path, 4, CONFIG | (settings or {})))
        site = Scripted(cluster, Counter())
        site.caplog = caplog
        prepare(cluster)
        site.install((4, 1, 2, 3))
        assert site.write(b"first", acks=-1).codes == set()
        return site

    import_tiering()
    caplog.set_level(logging.INFO, "broker.replication")
    with ExitStack() as stack:
        yield start


@pytest.fixture
def site(start):
    return start({"zookeeper.session.timeout.ms": "6000"})


@pytest.fixture
def long_session(start):
    return start({"zookeeper.session.timeout.ms": "18000"})
