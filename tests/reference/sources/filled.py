"""Fills a source with the commands and the requests that every release takes."""

import random

from confluent_kafka import Producer

from tests.support import wire
from tests.support.commands import run
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET


def ok(cluster, *arguments, **options):
    done = run(*map(str, arguments), "-b", cluster.bootstrap, **options)
    assert done.code == 0, done.err
    return done


def create(cluster, *options, name=None):
    name = name or wire.fresh_name("topic")
    eventually(lambda: run("topics", "create", name, "-b", cluster.bootstrap, *options).code == 0)
    eventually(lambda: run("get-offsets", "--topic", name, "-b", cluster.bootstrap).code == 0)
    return name


def delete(cluster, topic):
    ok(cluster, "topics", "delete", topic)
    eventually(lambda: topic not in ok(cluster, "topics", "list").out)


def write(cluster, topic, count, size=10, per_batch=1):
    """Records in partition 0, whose values cannot be compressed."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.num.messages": per_batch, **QUIET})
    for number in range(count):
        producer.produce(topic, random.randbytes(size), b"%d" % number, 0)
    assert producer.flush(TIMEOUT_S) == 0
