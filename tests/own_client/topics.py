"""A topic that a test changes behind the back of the client under test."""

import contextlib

from odradek.client.batches import visible_records
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.client.outgoing import Batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.security import client_security
from odradek.timer.clock import SystemClock
from tests.support import commands, wire
from tests.support.polling import eventually
from tests.support.replication import seen_partitions
from tests.support.sasl import jaas, sasl_address

MECHANISM = "SCRAM-SHA-256"


class Topic:
    def __init__(self, cluster, configs=()):
        self.cluster, self.name, self.leader = cluster, wire.fresh_name(), 0
        self.first, self.second = TopicPartition(self.name, 0), TopicPartition(self.name, 1)
        self._create(configs)

    def _create(self, configs=()):
        self.cluster.create_topic(self.name, [[0], [0]], configs=dict(configs))
        self._wait_for({0: 0, 1: 0})

    def _wait_for(self, leaders):
        def is_known(broker):
            seen = seen_partitions(broker, self.name)
            return {number: each[:2] for number, each in seen.items()} == {n: (at, {at}) for n, at in leaders.items()}

        eventually(lambda: all(map(is_known, self.cluster.brokers)), f"the leaders {leaders}")
        for number, leader in leaders.items():
            broker = self.cluster.brokers[leader]
            eventually(lambda b=broker, n=number: not wire.fetch(b, self.name, 0, partition=n).error_code)

    def impatient_client(self):
        """It waits only briefly for a topic that is missing."""
        return ClusterClient(self.cluster.bootstrap, "test", SystemClock(), topic_patience_ms=0)

    def move(self):
        """Broker 1 takes over the first partition."""
        self.cluster.reassign(self.name, 0, [1])
        self.leader = 1
        self._wait_for({0: 1, 1: 0})

    def delete(self):
        assert commands.run("topics", "delete", self.name, "-b", self.cluster.bootstrap).code == 0
        self._wait_for({})

    def recreate(self):
        self.delete()
        self._create()

    def write(self, *values):
        """One batch each, to the first partition."""
        for value in values:
            assert not wire.produce(self.cluster.brokers[self.leader], self.name, wire.batch([value])).error_code

    def values(self):
        """Those of the first partition."""
        found = []
        while more := wire.records_of(wire.fetch(self.cluster.brokers[self.leader], self.name, len(found))):
            found += [record.value for record in more]
        return found


def batch(*values):
    return Batch.of([(wire.now_ms(), None, value, ()) for value in values])


def fetcher_of(client, settings=None, **callbacks):
    """By default, it gets one batch with each response."""
    settings = settings or FetchSettings(wait_ms=20, partition_bytes=1, response_bytes=1)
    return Fetcher(client, client.clock, settings, visible_records, **callbacks)


def values_of(polls):
    for results in polls:
        for found in results:
            yield from (record.value for each in found.batches for record in found.records(each))


@contextlib.contextmanager
def login(cluster):
    """The client of a new user, and a function that deletes the user."""
    user, addresses = wire.fresh_name("user"), [sasl_address(broker) for broker in cluster.brokers]
    properties = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": MECHANISM,
        "sasl.jaas.config": jaas(MECHANISM, username=user, password="secret"),
    }

    def connect(servers):
        return ClusterClient(servers, "test", SystemClock(), wrap=client_security(properties, SystemClock()))

    def is_accepted(address):
        with contextlib.suppress(OSError), connect(address) as client:
            return bool(client.metadata([]))
        return False

    def change(*arguments, accepted):
        done = commands.run("users", *arguments, "--mechanism", MECHANISM, "-b", cluster.bootstrap, stdin=b"secret\n")
        assert done.code == 0, done.err
        eventually(lambda: all(is_accepted(each) == accepted for each in addresses))

    change("set", user, "--password-file", "-", accepted=True)
    with connect(addresses) as client:
        yield client, lambda: change("delete", user, accepted=False)
