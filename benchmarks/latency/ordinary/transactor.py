"""librdkafka's transactional workers, as threads of one process. `Transactor.java` speaks the same protocol.

The second argument is a file of records. A job is a line of the servers, a topic, a name, the number of workers, the
records of a transaction, and the producers' settings. Each worker commits one transaction, and the process prints
`ready`. It then reads a number of seconds, commits transactions for so long, and prints the microseconds of each.
"""

from __future__ import annotations

import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

_TIMEOUT_S = 60


class _Worker:
    def __init__(self, settings: dict[str, Any], topic: str, name: str, size: int, records: list[list[bytes]]) -> None:
        self._topic, self._size, self._records, self._offset = topic, size, itertools.cycle(records), 0
        consumer = Consumer({**settings, "group.id": name})
        self._group = consumer.consumer_group_metadata()
        consumer.close()
        self._producer = Producer({**settings, "transactional.id": name})
        self._producer.init_transactions(_TIMEOUT_S)
        self._producer.list_topics(topic, _TIMEOUT_S)
        self._transact()

    def _transact(self) -> None:
        self._producer.begin_transaction()
        for key, value in itertools.islice(self._records, self._size):
            self._producer.produce(self._topic, value, key)
        self._offset += self._size
        offsets = [TopicPartition(self._topic, 0, self._offset)]
        self._producer.send_offsets_to_transaction(offsets, self._group, _TIMEOUT_S)
        self._producer.commit_transaction(_TIMEOUT_S)

    def run(self, end: float) -> list[int]:
        times = [time.monotonic()]
        while len(times) == 1 or times[-1] < end:
            self._transact()
            times.append(time.monotonic())
        return [round((after - before) * 1e6) for before, after in itertools.pairwise(times)]


def _serve(job: str, records: list[list[bytes]]) -> None:
    servers, topic, name, count, size, *pairs = job.split()
    settings = {"bootstrap.servers": servers, "log_level": 0, **dict(each.split("=", 1) for each in pairs)}
    numbers = range(int(count))
    with ThreadPoolExecutor(len(numbers)) as pool:
        starts = [
            pool.submit(_Worker, settings, topic, f"{name}-{each}", int(size), records[each :: len(numbers)])
            for each in numbers
        ]
        workers = [each.result() for each in starts]
        print("ready", flush=True)
        end = float(input()) + time.monotonic()
        print(*itertools.chain(*pool.map(lambda each: each.run(end), workers)), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        _serve(line, [each.split(b"\t") for each in Path(sys.argv[2]).read_bytes().splitlines()])
