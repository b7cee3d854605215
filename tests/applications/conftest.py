"""Each test has a cluster of its own. ODRADEK_APPLICATIONS_ON=kafka makes it three brokers of Apache Kafka 3.9.1."""

import contextlib
import os

import pytest

from tests.applications.job import Job

# As `odradek dev --brokers 3` has them; other tests' clusters have smaller internal topics.
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "offsets.topic.num.partitions": "50",
    "transaction.state.log.num.partitions": "50",
    "share.coordinator.state.topic.num.partitions": "50",
}


@pytest.fixture
def cluster(make_cluster):
    kind = os.environ.get("ODRADEK_APPLICATIONS_ON", "odradek")
    if kind not in ("odradek", "kafka"):
        pytest.fail(f"ODRADEK_APPLICATIONS_ON must be odradek or kafka, not {kind!r}", pytrace=False)
    return make_cluster([kind] * 3, settings=SETTINGS)


@pytest.fixture
def job(cluster, tmp_path):
    with contextlib.ExitStack() as cleanup:
        yield Job(cluster, tmp_path, cleanup)
