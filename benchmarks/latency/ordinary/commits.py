"""The rate of a librdkafka consumer's asynchronous `commit(message)`."""

from __future__ import annotations

import itertools
import time
from contextlib import closing
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer

from benchmarks.latency.ordinary.results import Figures
from benchmarks.latency.ordinary.sides import Side
from benchmarks.latency.ordinary.window import Timing, records

_UNANSWERED = 500
"""The consumer waits at this many, because it could not close before an unbounded backlog has drained."""
_RECORDS = 500
_TIMEOUT_S = 60


def commits(side: Side, topic: str, timing: Timing) -> Figures:
    """A group's only member commits the records that it has read, round after round. Only responses count."""
    common: dict[str, Any] = {"bootstrap.servers": side.cluster.bootstrap, "log_level": 0}
    producer, errors = Producer(common), list[Any]()
    producer.list_topics(topic, _TIMEOUT_S)
    for key, value in records()[:_RECORDS]:
        producer.produce(topic, value, key)
    assert not producer.flush(_TIMEOUT_S), "the records were not acknowledged"
    group = {"group.id": f"commits-{time.monotonic_ns()}", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with closing(Consumer({**common, **group, "on_commit": lambda error, _: errors.append(error)})) as consumer:
        consumer.subscribe([topic])
        messages = itertools.cycle(consumer.consume(_RECORDS, _TIMEOUT_S))
        consumer.pause(consumer.assignment())
        sent, marks = 0, []
        for seconds in (timing.lead_s, timing.seconds):
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                if has_room := sent - len(errors) < _UNANSWERED:
                    consumer.commit(message=next(messages), asynchronous=True)
                    sent += 1
                consumer.poll(0 if has_room else 0.002)
            marks.append((time.monotonic(), len(errors), side.brokers.cpu_seconds(), time.process_time()))
    if error := next(filter(None, errors), None):
        raise KafkaException(error)
    took, answered, brokers, own = (after - before for before, after in zip(*marks, strict=True))
    return {"a second": answered / took, "CPU %, brokers": 100 * brokers / took, "CPU %, consumer": 100 * own / took}
