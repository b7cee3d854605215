"""The input and the output of the jobs. Orders are numbered from 1, and an order's amount is its number."""

from collections import defaultdict
from itertools import accumulate

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.replication import QUIET
from tests.support.transactions import read_committed, wait_none_open

PARTITIONS = range(3)
ACCOUNTS = 12


def create_topics(cluster, *names):
    """Each broker leads one partition of each topic, and has a replica of the others."""
    for name in names:
        cluster.create_topic(name, [[0, 1, 2], [1, 2, 0], [2, 0, 1]], min_isr=2)


def account(number):
    return f"account-{number % ACCOUNTS}"


def by_key(pairs):
    found = defaultdict(list)
    for key, value in pairs:
        found[key].append(value)
    return dict(found)


def amounts(count):
    """The amounts of the first `count` orders, by account."""
    return by_key((account(number), number) for number in range(1, count + 1))


def running_totals(count):
    return {key: list(accumulate(values)) for key, values in amounts(count).items()}


def squares(count):
    return {key: [value * value for value in values] for key, values in amounts(count).items()}


def without_repeats(results):
    """For applications that deliver at least once: the first occurrence of each value."""
    return {key: list(dict.fromkeys(values)) for key, values in results.items()}


class Orders:
    """Writes each order to the topic `orders` exactly once."""

    def __init__(self, cluster):
        self._producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, **QUIET})

    def write(self, numbers):
        for number in numbers:
            options = {"partition": number % len(PARTITIONS), "headers": {"order": str(number)}}
            self._producer.produce("orders", str(number), account(number), on_delivery=self._delivered, **options)
        self._producer.poll(0)

    @staticmethod
    def _delivered(error, _message):
        assert error is None

    def close(self):
        self._producer.purge()
        del self._producer


class Results:
    """The committed records of a topic."""

    def __init__(self, cluster, topic):
        self.cluster, self.topic = cluster, topic
        self.partitions_seen = set()
        self._seen = set()
        settings = {"group.id": "results", "enable.auto.commit": False, "isolation.level": "read_committed"}
        self._consumer = Consumer({"bootstrap.servers": cluster.bootstrap, **settings, **QUIET})
        self._consumer.assign([TopicPartition(topic, partition, 0) for partition in PARTITIONS])

    def count(self):
        """The number of different records so far."""
        for message in self._consumer.consume(10_000, 0):
            assert message.error() is None
            self._seen.add((message.key(), message.value()))
            self.partitions_seen.add(message.partition())
        return len(self._seen)

    def messages(self):
        """All messages by partition, read again from the start once no transaction is open."""
        wait_none_open(self.cluster, self.topic, PARTITIONS)
        return read_committed(self.cluster.bootstrap, self.topic, PARTITIONS)

    def by_key(self, parse=int):
        messages = (message for partition in self.messages().values() for message in partition)
        return by_key((message.key().decode(), parse(message.value())) for message in messages)

    def close(self):
        self._consumer.close()
