"""What the tests of an operator's jobs do again and again."""

import contextlib

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.console.test_changes import stored
from tests.support import wire


def button(place, name):
    return place.get_by_role("button", name=name, exact=True)


def opened(page, name):
    """The dialog behind a button."""
    button(page, name).click()
    return page.get_by_role("dialog")


def topic_with(cluster, values=(), **options):
    """A topic of one partition, on broker 0."""
    topic = cluster.create_topic(assignment=[(0,)])
    if values:
        write(cluster, topic, values, **options)
    return topic


def write(cluster, topic, values, **options):
    assert wire.produce(cluster.brokers[0], topic, wire.batch(values, **options)).error_code == 0


def values_of(cluster, topic):
    return [record.value for record in stored(cluster, topic, 0)]


def consumer(cluster, group):
    return contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group}))


def commit(cluster, group, offsets):
    """`offsets` are by topic, for partition 0."""
    with consumer(cluster, group) as made:
        made.commit(offsets=[TopicPartition(topic, 0, offset) for topic, offset in offsets.items()], asynchronous=False)


def committed(cluster, group, *topics):
    with consumer(cluster, group) as made:
        return [each.offset for each in made.committed([TopicPartition(topic, 0) for topic in topics], 30)]


def begun(cluster, name, topic):
    """A producer whose open transaction has written to a topic."""
    settings = {"bootstrap.servers": cluster.bootstrap, "transactional.id": name, "transaction.timeout.ms": 600_000}
    producer = Producer(settings)
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, value=b"open")
    assert producer.flush(60) == 0
    return producer


def restart(cluster, number=0):
    cluster.brokers[number].stop()
    cluster.brokers[number].start()
    cluster.wait_ready()


@contextlib.contextmanager
def stopped(cluster, number):
    cluster.brokers[number].stop()
    try:
        yield
    finally:
        cluster.brokers[number].start()
        cluster.wait_ready()


@contextlib.contextmanager
def paused(broker):
    broker.pause()
    try:
        yield
    finally:
        broker.resume()
