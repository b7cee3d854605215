"""The timed cases for each client. They return milliseconds, and leave out a producer's first transaction."""

from __future__ import annotations

import asyncio
import subprocess
from contextlib import closing
from pathlib import Path
from time import perf_counter
from typing import Any, Protocol

import aiokafka
import confluent_kafka
import kafka

from odradek.dev.zookeeper.apache import find_java
from tests.reference import kraft
from tests.reference.kafka import libraries

INPUT, OUTPUT = "input", "output"
VALUE = bytes(100)
RECORDS = 3
TIMEOUT_S = 60


class Client(Protocol):
    def first_record(self, servers: str, topic: str) -> float:
        """A new producer writes to a topic that does not exist."""

    def transactions(self, servers: str, name: str, count: int, consumes: bool) -> float:
        """Returns the mean of `count` transactions. One that `consumes` copies records, and commits their offset."""


def _since(began: float) -> float:
    return (perf_counter() - began) * 1000


class Librdkafka:
    def first_record(self, servers: str, topic: str) -> float:
        producer, errors = confluent_kafka.Producer({"bootstrap.servers": servers, "log_level": 0}), list[Any]()
        began = perf_counter()
        producer.produce(topic, VALUE, on_delivery=lambda error, _: errors.append(error))
        producer.flush(TIMEOUT_S)
        assert errors == [None], errors
        return _since(began)

    def transactions(self, servers: str, name: str, count: int, consumes: bool) -> float:
        common, ends = {"bootstrap.servers": servers, "log_level": 0}, []
        producer = confluent_kafka.Producer({**common, "transactional.id": name})
        with closing(confluent_kafka.Consumer({**common, "group.id": name, "enable.auto.commit": False})) as consumer:
            consumer.assign([confluent_kafka.TopicPartition(INPUT, 0, 0)] if consumes else [])
            producer.init_transactions(TIMEOUT_S)
            producer.list_topics(OUTPUT, TIMEOUT_S)
            for _ in range(count + 1):
                producer.begin_transaction()
                for _ in range(RECORDS):
                    producer.produce(OUTPUT, consumer.consume(1, TIMEOUT_S)[0].value() if consumes else VALUE)
                if consumes:
                    offsets = consumer.position(consumer.assignment())
                    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
                producer.commit_transaction(TIMEOUT_S)
                ends.append(perf_counter())
            return _since(ends[0]) / count


class KafkaPython:
    def first_record(self, servers: str, topic: str) -> float:
        with closing(kafka.KafkaProducer(bootstrap_servers=servers)) as producer:
            began = perf_counter()
            producer.send(topic, VALUE).get(TIMEOUT_S)
            return _since(began)

    def transactions(self, servers: str, name: str, count: int, consumes: bool) -> float:
        source, ends = kafka.TopicPartition(INPUT, 0), []
        with (
            closing(kafka.KafkaProducer(bootstrap_servers=servers, transactional_id=name)) as producer,
            closing(kafka.KafkaConsumer(bootstrap_servers=servers)) as consumer,
        ):
            consumer.assign([source])
            consumer.seek(source, 0)
            producer.init_transactions()
            for done in range(1, count + 2):
                producer.begin_transaction()
                for _ in range(RECORDS):
                    producer.send(OUTPUT, next(consumer).value if consumes else VALUE)
                if consumes:
                    producer.send_offsets_to_transaction(
                        {source: kafka.OffsetAndMetadata(done * RECORDS, "", -1)}, name
                    )
                producer.commit_transaction()
                ends.append(perf_counter())
            return _since(ends[0]) / count


class Aiokafka:
    def first_record(self, servers: str, topic: str) -> float:
        async def run() -> float:
            async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers) as producer:
                began = perf_counter()
                await producer.send_and_wait(topic, VALUE)
                took = _since(began)
            return took

        return asyncio.run(run())

    def transactions(self, servers: str, name: str, count: int, consumes: bool) -> float:
        source, ends = aiokafka.TopicPartition(INPUT, 0), []

        async def run() -> None:
            async with (
                aiokafka.AIOKafkaProducer(bootstrap_servers=servers, transactional_id=name) as producer,
                aiokafka.AIOKafkaConsumer(bootstrap_servers=servers, auto_offset_reset="earliest") as consumer,
            ):
                if consumes:
                    consumer.assign([source])
                for done in range(1, count + 2):
                    async with producer.transaction():
                        for _ in range(RECORDS):
                            await producer.send(OUTPUT, (await consumer.getone()).value if consumes else VALUE)
                        if consumes:
                            await producer.send_offsets_to_transaction({source: done * RECORDS}, name)
                    ends.append(perf_counter())

        asyncio.run(run())
        return (ends[-1] - ends[0]) * 1000 / count


class Java:
    """One JVM with the client of Kafka 4.4.0 serves all targets."""

    def __init__(self) -> None:
        command = [find_java(), "-Dlog4j2.level=OFF", "-cp", f"{libraries(kraft.VERSION)}/*"]
        source, pipe = Path(__file__).with_name("Waits.java"), subprocess.PIPE
        self._process = subprocess.Popen([*command, str(source)], stdin=pipe, stdout=pipe, text=True)

    def first_record(self, servers: str, topic: str, threads: int = 1) -> float:
        return self._run("first", servers, topic, 1, threads)

    def transactions(self, servers: str, name: str, count: int, consumes: bool, threads: int = 1) -> float:
        return self._run("loop" if consumes else "plain", servers, name, count, threads)

    def _run(self, *words: object) -> float:
        assert self._process.stdout is not None
        print(*words, file=self._process.stdin, flush=True)
        return float(self._process.stdout.readline())

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()
