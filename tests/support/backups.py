"""Runs `odradek backup`, and reads what a consumer sees of a topic."""

import contextlib
from unittest import mock

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from odradek.timer.clock import SystemClock
from tests.support import commands, wire


def backup(servers, *arguments, code=0):
    done = commands.run("backup", *map(str, arguments), *(("-b", servers) if servers else ()))
    assert done.code == code, done.err
    return done


@contextlib.contextmanager
def earlier_by(age_ms):
    """The commands in the block take the time to be so much earlier, or later if it is negative."""
    wall_ms = SystemClock.wall_ms
    with mock.patch.object(SystemClock, "wall_ms", lambda clock: wall_ms(clock) - age_ms):
        yield


def content(config, topic):
    """For each partition, its start, its end and its committed records, as librdkafka reads them."""
    consumer = Consumer(
        {
            **config,
            "group.id": "reader",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 10,
        }
    )
    try:
        numbers = sorted(consumer.list_topics(topic, 30).topics[topic].partitions)
        bounds = [consumer.get_watermark_offsets(TopicPartition(topic, number), 30) for number in numbers]
        consumer.assign([TopicPartition(topic, number, bounds[number][0]) for number in numbers])
        found, ended = [[] for _ in numbers], set()
        while len(ended) < len(numbers):
            each = consumer.poll(30)
            if each.error():
                assert each.error().code() == KafkaError._PARTITION_EOF, each.error()
                ended.add(each.partition())
            else:
                found[each.partition()].append(
                    (each.offset(), each.timestamp(), each.key(), each.value(), each.headers())
                )
        return [(*bound, records) for bound, records in zip(bounds, found, strict=True)]
    finally:
        consumer.close()


def transact(config, topic, outcomes, partitions=1):
    """A transaction of two records in each partition for each outcome: c commits, and a aborts."""
    producer = Producer({**config, "transactional.id": wire.fresh_name("tx"), "compression.type": "lz4"})
    producer.init_transactions(30)
    for index, outcome in enumerate(outcomes):
        producer.begin_transaction()
        for number in range(2 * partitions):
            producer.produce(topic, f"{outcome}{index}-{number}" * 20, "key", number % partitions, headers={"n": "1"})
        assert not producer.flush(30)
        (producer.commit_transaction if outcome == "c" else producer.abort_transaction)(30)
    return producer
