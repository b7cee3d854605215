"""One client: `python -m benchmarks.failures.lost_machine.client NAME SERVERS TOPIC GROUP CA [KEY=VALUE...]`.

A record's value is the monotonic time in nanoseconds at which it is due. Each line of the output has an event (`due`,
`acked`, `failed` or `read`), a value, and the time. `Load.java` does the same with the Java client.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import sys
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from typing import Any, NamedTuple

PARTITIONS = 6
INTERVAL_NS = 50_000_000


class Job(NamedTuple):
    servers: str
    topic: str
    group: str
    ca: str
    settings: dict[str, int]


def _tell(event: str, value: bytes) -> None:
    sys.stdout.write(f"{event} {value.decode()} {time.monotonic_ns()}\n")
    sys.stdout.flush()


def _records() -> Iterator[tuple[int, bytes]]:
    """Yields each partition and value when it is due, or at once if the client has blocked."""
    first_ns = time.monotonic_ns()
    for number in count():
        due_ns = first_ns + number * INTERVAL_NS
        time.sleep(max(0, due_ns - time.monotonic_ns()) / 1e9)
        _tell("due", value := b"%d" % due_ns)
        yield number % PARTITIONS, value


def _beside(work: Callable[[], object]) -> None:
    threading.Thread(target=work, daemon=True).start()


def _librdkafka(job: Job) -> None:
    from confluent_kafka import Consumer, Producer

    tls = {"security.protocol": "SSL", "ssl.ca.location": job.ca} if job.ca else {}
    settings: dict[str, Any] = {"bootstrap.servers": job.servers, "log_level": 0, **tls, **job.settings}

    def consume() -> None:
        consumer = Consumer({**settings, "group.id": job.group, "auto.offset.reset": "earliest"})
        consumer.subscribe([job.topic])
        while True:
            if (record := consumer.poll(1)) is not None and not record.error():
                _tell("read", record.value() or b"")

    def on_delivery(error: object, record: Any) -> None:
        _tell("failed" if error else "acked", record.value())

    _beside(consume)
    producer = Producer(settings)
    for partition, value in _records():
        producer.produce(job.topic, value, partition=partition, on_delivery=on_delivery)
        producer.poll(0.02)


def _kafka_python(job: Job) -> None:
    from kafka import KafkaConsumer, KafkaProducer

    tls = {"security_protocol": "SSL", "ssl_cafile": job.ca} if job.ca else {}
    settings = {"bootstrap_servers": job.servers.split(","), **tls, **job.settings}

    def consume() -> None:
        for record in KafkaConsumer(job.topic, group_id=job.group, auto_offset_reset="earliest", **settings):
            _tell("read", record.value)

    _beside(consume)
    producer = KafkaProducer(**settings)
    for partition, value in _records():
        sent = producer.send(job.topic, value, partition=partition)
        sent.add_callback(lambda _, value=value: _tell("acked", value))
        sent.add_errback(lambda _, value=value: _tell("failed", value))


async def _aiokafka(job: Job) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.errors import KafkaError

    tls = {"security_protocol": "SSL", "ssl_context": ssl.create_default_context(cafile=job.ca)} if job.ca else {}
    settings = {"bootstrap_servers": job.servers, **tls, **job.settings}

    async def consume() -> None:
        own = {key: value for key, value in settings.items() if key != "enable_idempotence"}
        async with AIOKafkaConsumer(job.topic, group_id=job.group, auto_offset_reset="earliest", **own) as consumer:
            async for record in consumer:
                _tell("read", record.value)

    def on_done(value: bytes, sent: asyncio.Future[Any]) -> None:
        _tell("failed" if sent.exception() else "acked", value)

    consuming, records = asyncio.create_task(consume()), _records()
    async with AIOKafkaProducer(**settings) as producer:
        while not consuming.done():
            partition, value = await asyncio.to_thread(next, records)
            try:
                (await producer.send(job.topic, value, partition=partition)).add_done_callback(partial(on_done, value))
            except KafkaError:
                _tell("failed", value)
    consuming.result()


def _own(job: Job) -> None:
    """Like the commands and Spark, the consumer assigns its partitions."""
    from benchmarks.failures.lost_machine.machines import own_client
    from benchmarks.failures.lost_machine.topics import values_in
    from odradek.client.outgoing import Batch
    from odradek.client.producer import Producer, ProducerSettings

    def consume() -> None:
        for value in values_in(own_client(job.servers, job.ca), job.topic, PARTITIONS, follows=True):
            _tell("read", value)

    _beside(consume)
    client = own_client(job.servers, job.ca)
    producer = Producer(client, client.clock, ProducerSettings())
    for partition, value in _records():
        producer.send((job.topic, partition), [Batch.of([(client.clock.wall_ms(), None, value, ())])])
        producer.flush()
        _tell("acked", value)


CLIENTS: dict[str, Callable[[Job], None]] = {
    "librdkafka": _librdkafka,
    "kafka-python": _kafka_python,
    "aiokafka": lambda job: asyncio.run(_aiokafka(job)),
    "Odradek": _own,
}

if __name__ == "__main__":
    logging.basicConfig(level=logging.CRITICAL)
    name, servers, topic, group, ca, *pairs = sys.argv[1:]
    CLIENTS[name](Job(servers, topic, group, ca, {key: int(value) for key, value in (it.split("=") for it in pairs)}))
