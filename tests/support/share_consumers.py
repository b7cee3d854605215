"""The share consumers of confluent-kafka and of the Java client behind one interface, for topics of one partition."""

from __future__ import annotations

import contextlib
import subprocess
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

from tests.reference import kafka, kraft
from tests.support import wire
from tests.support.polling import TIMEOUT_S, eventually, is_readable

JAVA_SOURCE = Path(__file__).parents[1] / "clients" / "java" / "ShareConsumers.java"


class Delivery(NamedTuple):
    offset: int
    count: int
    value: str


class ConfluentConsumer:
    def __init__(self, topic, config):
        self._topic, self._consumer = topic, ShareConsumer(config)
        self._consumer.subscribe([topic])

    def poll(self):
        messages = list(self._consumer.poll(0.1))
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
        return [Delivery(each.offset(), each.delivery_count(), each.value().decode()) for each in messages]

    def acknowledge(self, offset, kind):
        self._consumer.acknowledge_offset(self._topic, 0, offset, AcknowledgeType[kind])

    def commit(self):
        """The errors of the acknowledgements."""
        return [str(error) for error in self._consumer.commit_sync().values() if error]

    def close(self):
        self._consumer.close()


class JavaConsumer:
    def __init__(self, jvm, topic, config):
        self._jvm, self._name = jvm, wire.fresh_name("consumer")
        self._ask("open", topic, *(f"{key}={value}" for key, value in config.items()))

    def _ask(self, command, *arguments):
        self._jvm.stdin.write(f"{' '.join([command, self._name, *arguments])}\n".encode())
        assert is_readable(self._jvm.stdout, TIMEOUT_S), f"no answer to {command}"
        answer = self._jvm.stdout.readline().decode()
        assert answer.startswith("ok"), answer
        return answer.split()[1:]

    def poll(self):
        records = (word.split(":") for word in self._ask("poll"))
        return [Delivery(int(offset), int(count), value) for offset, count, value in records]

    def acknowledge(self, offset, kind):
        self._ask("acknowledge", str(offset), kind)

    def commit(self):
        """The errors of the acknowledgements."""
        return self._ask("commit")

    def close(self):
        self._ask("close")


@contextlib.contextmanager
def running_jvm():
    """The process that holds any number of `JavaConsumer`s."""
    command = kafka.java_command(kafka.require(kraft.VERSION), str(JAVA_SOURCE), tool=True)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        try:
            yield process
        finally:
            process.kill()


def receive(consumer):
    """The next deliveries."""
    return eventually(consumer.poll, "records")


def settle(consumer, deliveries, kind="ACCEPT"):
    """Acknowledge the deliveries, and wait for the broker's confirmation."""
    for each in deliveries:
        consumer.acknowledge(each.offset, kind)
    assert consumer.commit() == []


def accept_through(consumer, offset):
    """Accept all deliveries until one has the offset, and return them."""
    accepted = []
    while offset not in (each.offset for each in accepted):
        deliveries = receive(consumer)
        settle(consumer, deliveries)
        accepted += deliveries
    return accepted
