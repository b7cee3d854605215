"""librdkafka producers with default settings, one for each topic. `Sender.java` speaks the same protocol.

Each line of standard input gets one line in response. A record that is not acknowledged ends the process.

| Command | Effect | Response |
|---|---|---|
| `open TOPIC SERVERS` | Starts a producer, which writes one record to each partition | `done` |
| `send TOPIC SECONDS BYTES OUTSTANDING keyed` (or `plain`) | One window | Its records, its seconds, all records |
| `close TOPIC` | Ends the producer | `done` |

A window lasts until its last record has been acknowledged.
"""

from __future__ import annotations

import random
import sys
import time

from confluent_kafka import Producer


class Sender:
    """One producer."""

    def __init__(self, topic: str, servers: str) -> None:
        self._topic = topic
        self._producer = Producer({"bootstrap.servers": servers})
        self._sent = self._acknowledged = 0
        for partition in self._producer.list_topics(topic).topics[topic].partitions:
            self._producer.produce(topic, b"-", partition=partition, on_delivery=self._on_response)
            self._sent += 1
        self._producer.flush()

    def window(self, seconds: float, size: int, outstanding: int, *, is_keyed: bool) -> str:
        producer, value = self._producer, random.Random(size).randbytes(size)
        before, began = self._sent, time.perf_counter()
        while self._sent == before or time.perf_counter() - began < seconds:
            room = outstanding - (self._sent - self._acknowledged)
            for number in range(self._sent, self._sent + min(room, 100)):
                producer.produce(
                    self._topic, value, number.to_bytes(8) if is_keyed else None, on_delivery=self._on_response
                )
            self._sent += min(room, 100)
            producer.poll(0 if room else 1)
        producer.flush()
        return f"{self._sent - before} {time.perf_counter() - began} {self._sent}"

    def _on_response(self, error: object, _record: object) -> None:
        if error is not None:
            sys.exit(f"a record was not acknowledged: {error}")
        self._acknowledged += 1


def main() -> None:
    senders: dict[str, Sender] = {}
    for line in sys.stdin:
        response = "done"
        match line.split():
            case ["open", topic, servers]:
                senders[topic] = Sender(topic, servers)
            case ["close", topic]:
                del senders[topic]
            case ["send", topic, seconds, size, outstanding, keys]:
                response = senders[topic].window(float(seconds), int(size), int(outstanding), is_keyed=keys == "keyed")
        print(response, flush=True)


if __name__ == "__main__":
    main()
