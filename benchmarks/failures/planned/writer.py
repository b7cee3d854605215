"""A producer's process: `python -m benchmarks.failures.planned.writer CLIENT SERVERS TOPIC RATE`.

It sends numbers until its input ends, and prints each acknowledged one with its partition and the time.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from aiokafka import AIOKafkaProducer
from confluent_kafka import Producer

_FLUSH_S: Final = 60
_NEWCOMERS: Final = 12
"""So many new producers are alive at a time."""
_RECORDS_EACH: Final = 20
_ended: Final = threading.Event()


def _print(value: bytes, partition: int) -> None:
    print(value.decode(), partition, time.time(), flush=True)


def _delivered(error: Any, message: Any) -> None:
    if error is None:
        _print(message.value(), message.partition())


async def _aiokafka(servers: str, topic: str, rate: int) -> None:
    def note(value: bytes, sent: asyncio.Future[Any]) -> None:
        if sent.exception() is None:
            _print(value, sent.result().partition)

    async with AIOKafkaProducer(bootstrap_servers=servers) as producer:
        number, began = 0, time.monotonic()
        while not _ended.is_set():
            value = b"%d" % number
            (await producer.send(topic, value, value)).add_done_callback(partial(note, value))
            number += 1
            await asyncio.sleep(began + number / rate - time.monotonic())


def _librdkafka(servers: str, topic: str, rate: int) -> None:
    producer = Producer({"bootstrap.servers": servers, "log_level": 0})
    number, began = 0, time.monotonic()
    while not _ended.wait(began + number / rate - time.monotonic()):
        producer.produce(topic, b"%d" % number, b"%d" % number, on_delivery=_delivered)
        producer.poll(0)
        number += 1
    producer.flush(_FLUSH_S)


def _newcomers(servers: str, topic: str, rate: int) -> None:
    """Idempotent librdkafka producers that each send a few records, in batches of one, to a single partition."""
    settings = {"bootstrap.servers": servers, "log_level": 0, "enable.idempotence": True, "batch.num.messages": 1}
    alive: deque[Producer] = deque()
    number, began = 0, time.monotonic()
    while not _ended.wait(began + number / rate - time.monotonic()):
        alive.append(Producer(settings))
        for each in range(number, number + _RECORDS_EACH):
            alive[-1].produce(topic, b"%d" % each, b"%d" % number, on_delivery=_delivered)
        number += _RECORDS_EACH
        if len(alive) > _NEWCOMERS:
            alive.popleft().flush(_FLUSH_S)
    for producer in alive:
        producer.flush(_FLUSH_S)


WRITERS: Final[dict[str, Callable[[str, str, int], None]]] = {
    "aiokafka": lambda *arguments: asyncio.run(_aiokafka(*arguments)),
    "librdkafka": _librdkafka,
    "newcomers": _newcomers,
}


def _await_end() -> None:
    sys.stdin.read()
    _ended.set()


if __name__ == "__main__":
    logging.getLogger("aiokafka").setLevel(logging.CRITICAL)
    threading.Thread(target=_await_end, daemon=True).start()
    WRITERS[sys.argv[1]](sys.argv[2], sys.argv[3], int(sys.argv[4]))
