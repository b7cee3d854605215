"""One broker of each release, with an authorizer, and an Odradek broker to copy to."""

import pytest
from packaging.version import Version

from tests.reference import kafka, kraft
from tests.support import wire
from tests.support.cluster import Cluster, running_cluster
from tests.support.secured import SETTINGS

VERSIONS = (*kafka.OLDER_VERSIONS, kafka.VERSION, kraft.VERSION)
AUTHORIZED = {"authorizer.class.name": SETTINGS["authorizer.class.name"], "super.users": "User:ANONYMOUS"}
ALONE = {
    "offsets.topic.replication.factor": "1",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.num.partitions": "2",
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.backoff.ms": "200",
    "auto.create.topics.enable": "false",
}


@pytest.fixture(scope="package", params=VERSIONS)
def source(request, zookeeper, tmp_path_factory):
    """Its `release` is a `Version`."""
    libraries, directory = kafka.require(request.param), tmp_path_factory.mktemp("source")
    if request.param == kraft.VERSION:
        standard = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
        cluster = kraft.KraftCluster(directory, ALONE | AUTHORIZED | standard)
    else:
        cluster = Cluster(["kafka"], directory, f"{zookeeper}/{wire.fresh_name('source')}", ALONE | AUTHORIZED)
        cluster.brokers[0].kafka_command = lambda file: kafka.java_command(libraries, "kafka.Kafka", str(file))
    cluster.release = Version(request.param)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture
def target(zookeeper, tmp_path):
    chroot = f"{zookeeper}/{wire.fresh_name('target')}"
    with running_cluster(["odradek"], tmp_path / "target", chroot, AUTHORIZED) as cluster:
        yield cluster
