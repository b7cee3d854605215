"""A producer or consumer in a process of its own. `Worker.java` speaks the same protocol.

The arguments are the role, a file of records and the library. A worker reads a `Job`, connects and prints `ready`. It
then reads a `Schedule`, and prints how many microseconds after its due time it sent or received each timed record.
"""

from __future__ import annotations

import asyncio
import itertools
import sys
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

SECOND = 10**9
_DUE = slice(8, 27)


class Job(NamedTuple):
    servers: str
    topic: str
    offsets: list[int]
    """The end of each partition."""
    settings: dict[str, Any]

    def line(self) -> str:
        settings = (f"{key}={value}" for key, value in self.settings.items())
        return "\t".join((self.servers, self.topic, ",".join(map(str, self.offsets)), *settings))

    @classmethod
    def of(cls, line: str) -> Job:
        servers, topic, offsets, *settings = line.split("\t")
        return cls(servers, topic, list(map(int, offsets.split(","))), dict(each.split("=", 1) for each in settings))


class Schedule(NamedTuple):
    """Times are nanoseconds of the monotonic clock, which all processes share."""

    start: int
    """When the first timed record is due."""
    stop: int
    rate: int
    burst: int
    """So many records are due together. If they are several, a flush follows them."""
    untimed: int
    timed: int
    limit_us: int = 0
    """If set, a Python consumer gives up as soon as its 99th percentile must exceed this."""


def stamped(value: bytes, number: int) -> bytes:
    """The JSON object, with `number` in a first field of fixed width."""
    return b'{"due":"%019d",%b' % (number, value[1:])


class Run:
    """The timed part of a job, which a client creates once it is connected."""

    def __init__(self) -> None:
        print("ready", flush=True)
        self._schedule = Schedule(*map(int, input().split()))
        self._delays: list[int] = []
        self._over_limit = 0

    def records(self, records: list[list[bytes]]) -> Iterator[tuple[float, bytes, bytes, bool]]:
        """Yields the seconds until a record is due, its key and value, and whether a flush follows."""
        start, stop, rate, burst, untimed, timed, _ = self._schedule
        for number, (key, value) in zip(range(-untimed, timed), itertools.cycle(records)):
            due, now = start + (number - number % burst) * SECOND // rate, time.monotonic_ns()
            if now > stop:
                break
            if number >= 0:
                self._delays.append(max(0, now - due) // 1000)
            yield (due - now) / SECOND, key, stamped(value, due), burst > 1 and (number + 1) % burst == 0

    def receive(self, values: Iterable[Any]) -> None:
        now, start, limit = time.monotonic_ns(), self._schedule.start, self._schedule.limit_us
        delays = [(now - due) // 1000 for value in values if (due := int(value[_DUE])) >= start]
        self._delays += delays
        if limit:
            self._over_limit += sum(each > limit for each in delays)

    def expects_more(self) -> bool:
        timed = self._schedule.timed
        return len(self._delays) < timed and self._over_limit <= timed / 100 and self.left_s() > 0

    def left_s(self) -> float:
        return max(0, self._schedule.stop - time.monotonic_ns()) / SECOND

    def report(self) -> None:
        """Waits until the figures are asked for. Printing them earlier would delay the last records."""
        print("done", flush=True)
        input()
        print(" ".join(map(str, self._delays)), flush=True)


def _librdkafka_producer(job: Job, records: list[list[bytes]]) -> None:
    from confluent_kafka import Producer

    producer = Producer({"bootstrap.servers": job.servers, "log_level": 0, **job.settings})
    for partition in range(len(job.offsets)):
        producer.produce(job.topic, stamped(records[0][1], 0), partition=partition)
    producer.flush()
    run = Run()
    for wait_s, key, value, flushes in run.records(records):
        if wait_s > 0:
            time.sleep(wait_s)
        try:
            producer.produce(job.topic, value, key)
        except BufferError:
            break
        if flushes:
            producer.flush(run.left_s())
        producer.poll(0)
    run.report()


def _librdkafka_consumer(job: Job) -> None:
    from confluent_kafka import Consumer, TopicPartition

    consumer = Consumer({"bootstrap.servers": job.servers, "group.id": job.topic, "log_level": 0, **job.settings})
    consumer.assign([TopicPartition(job.topic, *each) for each in enumerate(job.offsets)])
    consumer.consume(len(job.offsets))
    run = Run()
    while run.expects_more():
        if (first := consumer.poll(0.1)) is not None:
            run.receive([each.value() for each in (first, *consumer.consume(500, 0))])
    run.report()


def _kafka_python_producer(job: Job, records: list[list[bytes]]) -> None:
    from kafka import KafkaProducer

    producer = KafkaProducer(bootstrap_servers=job.servers.split(","), **_idempotence(job))
    for partition in range(len(job.offsets)):
        producer.send(job.topic, stamped(records[0][1], 0), partition=partition)
    producer.flush()
    run = Run()
    for wait_s, key, value, flushes in run.records(records):
        if wait_s > 0:
            time.sleep(wait_s)
        producer.send(job.topic, value, key)
        if flushes:
            producer.flush()
    run.report()


def _kafka_python_consumer(job: Job) -> None:
    from kafka import KafkaConsumer, TopicPartition

    consumer = KafkaConsumer(bootstrap_servers=job.servers.split(","))
    consumer.assign([TopicPartition(job.topic, partition) for partition in range(len(job.offsets))])
    for partition, offset in enumerate(job.offsets):
        consumer.seek(TopicPartition(job.topic, partition), offset)
    while not consumer.poll(100):
        pass
    run = Run()
    while run.expects_more():
        run.receive([each.value for batch in consumer.poll(100).values() for each in batch])
    run.report()


async def _aiokafka_producer(job: Job, records: list[list[bytes]]) -> None:
    from aiokafka import AIOKafkaProducer

    async with AIOKafkaProducer(bootstrap_servers=job.servers, **_idempotence(job)) as producer:
        for partition in range(len(job.offsets)):
            await producer.send(job.topic, stamped(records[0][1], 0), partition=partition)
        await producer.flush()
        run = Run()
        for wait_s, key, value, flushes in run.records(records):
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            await producer.send(job.topic, value, key)
            if flushes:
                await producer.flush()
        await asyncio.to_thread(run.report)  # the loop still has records to send


async def _aiokafka_consumer(job: Job) -> None:
    from aiokafka import AIOKafkaConsumer, TopicPartition

    async with AIOKafkaConsumer(bootstrap_servers=job.servers) as consumer:
        consumer.assign([TopicPartition(job.topic, partition) for partition in range(len(job.offsets))])
        for partition, offset in enumerate(job.offsets):
            consumer.seek(TopicPartition(job.topic, partition), offset)
        await consumer.getone()
        run = Run()
        while run.expects_more():
            run.receive([each.value for batch in (await consumer.getmany(timeout_ms=100)).values() for each in batch])
        run.report()


def _idempotence(job: Job) -> dict[str, bool]:
    return {"enable_idempotence": True} if "enable.idempotence" in job.settings else {}


_LIBRARIES: dict[str, tuple[Any, Any]] = {
    "librdkafka": (_librdkafka_producer, _librdkafka_consumer),
    "kafka-python": (_kafka_python_producer, _kafka_python_consumer),
    "aiokafka": (_aiokafka_producer, _aiokafka_consumer),
}


def _main(role: str, file: str, library: str) -> None:
    produce, consume = _LIBRARIES[library]
    job, records = Job.of(input()), [line.split(b"\t") for line in Path(file).read_bytes().splitlines()]
    if coroutine := produce(job, records) if role == "producer" else consume(job):
        asyncio.run(coroutine)


if __name__ == "__main__":
    _main(*sys.argv[1:])
