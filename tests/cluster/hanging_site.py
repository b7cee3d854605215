"""A cluster in which a test can make the system calls on one log directory hang."""

import contextlib
import re
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

from odradek.dev.ports import free_ports
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.disks import FailingDisk
from tests.support.polling import eventually
from tests.support.spoiling import evict

STALL_MS = 4_000
SESSION_MS = 3_000
SETTINGS = {
    "auto.leader.rebalance.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": str(SESSION_MS),
    "replica.lag.time.max.ms": "3000",
}
STALLED_SOON = {"odradek.disk.stall.timeout.ms": str(STALL_MS)}
NEVER_STALLED = {"odradek.disk.stall.timeout.ms": "600000"}


class Site(Cluster):
    """Broker 0 is the controller. The first log directory of `victim` is the `disk`."""

    def __init__(self, directory, zookeeper, brokers, victim, directories, settings, everywhere):
        own = STALLED_SOON | settings | {"odradek.http.port": str(free_ports(1)[0])}
        super().__init__(["odradek"] * brokers, directory, zookeeper, SETTINGS | settings, {victim: own})
        self.victim = self.brokers[victim]
        self.disk = FailingDisk(self.victim.data, self.victim.environment)
        others = [each for each in self.brokers if everywhere and each is not self.victim]
        self.disks = [self.disk, *(FailingDisk(each.data, each.environment) for each in others)]
        if directories == 2:
            self.victim.settings["log.dirs"] += f",{self.victim.directory / 'other'}"

    def topic_in(self, directory, replicas=None, **options):
        """A topic of one partition that the victim keeps in its first or second log directory."""
        while True:
            topic = self.create_topic(None, [replicas or (self.victim.broker_id,)], **options)
            if self.victim.replica(topic, 0).parent == self.victim.log_dirs[directory]:
                assert not write(self.brokers[(replicas or (self.victim.broker_id,))[0]], topic).error_code
                return topic

    def evict(self, topic):
        """Recent records in the page cache are read on the event loop. These have to come from the disk."""
        for path in self.victim.replica(topic, 0).glob("*.log"):
            evict(path)

    def get(self, path):
        try:
            with urlopen(f"http://{HOST}:{self.victim.settings['odradek.http.port']}{path}", timeout=30) as page:
                return page.status, page.read().decode()
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()

    def metric(self, name):
        return float(re.search(rf"^kafka_log_logmanager_{name} (\S+)", self.get("/metrics")[1], re.M)[1])

    def wait_hanging(self):
        eventually(lambda: self.disk.is_hanging, "a call that hangs")

    def threads(self):
        return len(list(Path(f"/proc/{self.victim.process.pid}/task").iterdir()))


@pytest.fixture
def site(tmp_path, chroot):
    with contextlib.ExitStack() as stack:

        def start(brokers=1, victim=0, directories=2, settings=None, everywhere=False):
            cluster = Site(tmp_path, chroot, brokers, victim, directories, settings or {}, everywhere)
            stack.callback(cluster.kill)
            for group in (cluster.brokers[:1], cluster.brokers[1:]):
                for broker in group:
                    broker.start()
                cluster.wait_ready()
            cluster.connect = lambda: stack.enter_context(wire.connected(cluster.victim))
            return cluster

        yield start


def write(broker, topic, acks=-1):
    return wire.produce(broker, topic, wire.batch([b"v"]), acks=acks)


def send(connection, topic, value=b"v", acks=1):
    connection.send_request(wire.produce_request(topic, wire.batch([value]), acks=acks), wire.PRODUCE_VERSION)


def outcome(connection):
    return connection.receive_response().responses[0].partition_responses[0]


def values(broker, topic):
    return [bytes(record.value) for record in wire.records_of(wire.fetch(broker, topic, 0))]
