"""The cases in which a retriable error, or an early acknowledgement, makes librdkafka's user fail."""

from __future__ import annotations

import time
from typing import Any

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from benchmarks.latency.waits.clients import OUTPUT, TIMEOUT_S, VALUE

ABORTS, RAISES = 30, 40


def fatal_aborts(servers: str, name: str) -> int:
    """A producer commits, produces, and aborts 1 to 10 ms later."""
    producer, fatal = None, 0
    for number in range(ABORTS):
        if producer is None:
            producer = Producer({"bootstrap.servers": servers, "transactional.id": f"{name}-{number}", "log_level": 0})
            producer.init_transactions(TIMEOUT_S)
            producer.list_topics(OUTPUT, TIMEOUT_S)
        producer.begin_transaction()
        producer.produce(OUTPUT, VALUE)
        producer.commit_transaction(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce(OUTPUT, VALUE)
        time.sleep((1 + number % 10) / 1000)
        try:
            producer.abort_transaction(TIMEOUT_S)
        except KafkaException as error:
            if not error.args[0].fatal():
                raise
            producer, fatal = None, fatal + 1
    return fatal


def refused_records(servers: str, topic: str) -> int:
    """A topic's `max.message.bytes` is raised, and a record that needs the new limit follows."""
    settings: dict[str, Any] = {"bootstrap.servers": servers, "log_level": 0}
    admin, producer, errors = AdminClient(settings), Producer(settings), list[Any]()
    producer.produce(topic, VALUE)
    producer.flush(TIMEOUT_S)
    for size in range(1000, 1000 * (RAISES + 2), 1000):
        entry = ConfigEntry("max.message.bytes", str(size), incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("topic", topic, incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(TIMEOUT_S)
        producer.produce(topic, bytes(size - 200), on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_S)
    return sum(each is not None for each in errors[1:])  # the first change lowers the limit
