"""Producers of each client library, with few retries and short timeouts. Those that retry are idempotent.

Each is a context manager that yields `send(topic, partition, values)`. That sends one batch for each value, without
waiting in between, and returns the names of the errors once all have been acknowledged or given up.
"""

import asyncio
import itertools
import queue
import subprocess
import threading
from contextlib import contextmanager
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka as kafka_python

from tests.reference import kafka

REQUEST_TIMEOUT_MS, DELIVERY_TIMEOUT_MS, METADATA_AGE_MS = 1500, 3000, 2000
_HANG_S = 60


class Jvm:
    """The process of all Java producers."""

    def __init__(self, process):
        self._process, self._names, self._replies = process, itertools.count(), {}
        self.reader = threading.Thread(target=self._read)
        self.reader.start()

    def _read(self):
        for line in self._process.stdout:
            name, *errors = line.split()
            self._replies[name].put(errors)

    @contextmanager
    def producer(self, bootstrap, retries, in_flight):
        settings = {
            "bootstrap.servers": bootstrap,
            "enable.idempotence": retries > 0,
            "retries": retries,
            "max.in.flight.requests.per.connection": in_flight,
            "batch.size": 0,
            "request.timeout.ms": REQUEST_TIMEOUT_MS,
            "delivery.timeout.ms": DELIVERY_TIMEOUT_MS,
            "max.block.ms": REQUEST_TIMEOUT_MS,
            "metadata.max.age.ms": METADATA_AGE_MS,
        }
        name = str(next(self._names))
        replies = self._replies[name] = queue.Queue()

        def call(*words):
            self._process.stdin.buffer.write(f"{name} {' '.join(map(str, words))}\n".encode())
            self._process.stdin.buffer.flush()
            return replies.get(timeout=_HANG_S)

        assert call("open", *(f"{key}={value}" for key, value in settings.items())) == []
        try:
            yield lambda topic, partition, values: call("send", topic, partition, *values)
        finally:
            call("close")


@contextmanager
def running_jvm(log_file):
    source = str(Path(__file__).with_name("java") / "Producers.java")
    command, pipe = kafka.java_command(kafka.require(), source, tool=True), subprocess.PIPE
    with (
        log_file.open("w") as log,
        subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True) as process,
    ):
        jvm = Jvm(process)
        try:
            yield jvm
        finally:
            process.kill()
            jvm.reader.join()


@contextmanager
def librdkafka(bootstrap, retries, in_flight):
    settings = {
        "bootstrap.servers": bootstrap,
        "enable.idempotence": retries > 0,
        "retries": retries,
        "max.in.flight": in_flight,
        "batch.num.messages": 1,
        "request.timeout.ms": REQUEST_TIMEOUT_MS,
        "message.timeout.ms": DELIVERY_TIMEOUT_MS,
        "topic.metadata.refresh.interval.ms": METADATA_AGE_MS,
        "reconnect.backoff.max.ms": 1000,
        "log_level": 0,
    }
    producer = confluent_kafka.Producer(settings)

    def send(topic, partition, values):
        errors = []
        try:
            for value in values:
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(_HANG_S) == 0
        except confluent_kafka.KafkaException as error:
            errors.append(error.args[0])
        return [error.name() for error in errors if error]

    try:
        yield send
    finally:
        producer.purge()
        producer.close()  # or its next Metadata request could create a deleted topic again


@contextmanager
def kafkapython(bootstrap, retries, in_flight):
    producer = kafka_python.KafkaProducer(
        bootstrap_servers=bootstrap.split(","),
        enable_idempotence=retries > 0,
        retries=retries,
        max_in_flight_requests_per_connection=in_flight,
        batch_size=1,
        request_timeout_ms=REQUEST_TIMEOUT_MS,
        delivery_timeout_ms=DELIVERY_TIMEOUT_MS,
        max_block_ms=REQUEST_TIMEOUT_MS,
        metadata_max_age_ms=METADATA_AGE_MS,
        reconnect_backoff_max_ms=1000,
        bootstrap_timeout_ms=_HANG_S * 1000,
    )

    def send(topic, partition, values):
        errors, results = [], []
        try:
            for value in values:
                results.append(producer.send(topic, value.encode(), partition=partition))
        except (kafka_python.errors.KafkaError, AssertionError, ValueError) as error:  # the last two: no such partition
            errors.append(error)
        for result in results:
            try:
                result.get(_HANG_S)
            except kafka_python.errors.KafkaError as error:
                errors.append(error)
        return [type(error).__name__ for error in errors]

    try:
        yield send
    finally:
        producer.close(1)


@contextmanager
def aio(bootstrap):
    """It has one request in flight for each partition, and retries without a limit."""

    async def start():
        producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=bootstrap.split(","),
            enable_idempotence=True,
            request_timeout_ms=REQUEST_TIMEOUT_MS,
            metadata_max_age_ms=METADATA_AGE_MS,
        )
        await producer.start()
        return producer

    async def send(topic, partition, values):
        try:
            async with asyncio.timeout(DELIVERY_TIMEOUT_MS / 1000):
                results = [await producer.send(topic, value.encode(), partition=partition) for value in values]
                await asyncio.shield(asyncio.gather(*results))
        except (aiokafka.errors.KafkaError, TimeoutError, AssertionError) as error:  # the last: no such partition
            return [type(error).__name__]
        return []

    with asyncio.Runner() as runner:
        producer = runner.run(start())
        try:
            yield lambda *arguments: runner.run(send(*arguments))
        finally:
            runner.run(asyncio.wait_for(producer.stop(), _HANG_S))
