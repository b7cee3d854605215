"""An application's process: `python -m benchmarks.failures.many_partitions.writer SERVERS TOPIC PARTITIONS RATE`.

Two librdkafka producers, with `acks=all` and with `acks=1`, each send RATE records a second to the partitions in turn,
until the input ends. Each line of the output has an acknowledged value, the time at which it was due, and the time.
"""

from __future__ import annotations

import sys
import threading
import time
from functools import partial
from typing import Any, Final

from confluent_kafka import Producer

_FLUSH_S: Final = 120


def _delivered(due: float, error: Any, message: Any) -> None:
    if error is None:
        print(message.value().decode(), due, time.time(), flush=True)


def main(servers: str, topic: str, partitions: int, rate: int) -> None:
    reading = threading.Thread(target=sys.stdin.read, daemon=True)
    reading.start()
    producers = {acks: Producer({"bootstrap.servers": servers, "acks": acks, "log_level": 0}) for acks in ("all", "1")}
    number, began = 0, time.time()
    while reading.is_alive():
        due = began + number / rate
        time.sleep(max(0, due - time.time()))
        for acks, producer in producers.items():
            value = f"{acks}:{due}".encode()
            producer.produce(topic, value, partition=number % partitions, on_delivery=partial(_delivered, due))
            producer.poll(0)
        number += 1
    if any(each.flush(_FLUSH_S) for each in producers.values()):
        raise SystemExit("records were not acknowledged")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
