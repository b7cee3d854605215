"""The records that a default librdkafka producer, which is not idempotent, stores twice or loses in a fault."""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from confluent_kafka import Producer

from benchmarks.latency.ordinary.results import Figures
from benchmarks.latency.ordinary.sides import PARTITIONS
from benchmarks.latency.ordinary.window import records
from benchmarks.latency.ordinary.worker import stamped
from tests.support.cluster import Cluster
from tests.support.paused import controller_first, paused, wait_isr
from tests.support.replication import read_back, wait_in_sync

_CALM_S = 2
_FLUSH_S = 60
_REQUEST_TIMEOUT_S = 30
"""librdkafka's default. Below the minimum ISR, an appended write can wait this long before it fails and is resent."""


def _rolling_restart(cluster: Cluster, rate: int) -> Figures:
    topic = cluster.create_topic(partitions=PARTITIONS, replication_factor=3, min_isr=2)

    def restart() -> None:
        for broker in reversed(controller_first(cluster)):
            broker.stop()
            broker.start()
            cluster.wait_ready()
            wait_in_sync(cluster, topic)
            time.sleep(_CALM_S)

    return _count(cluster, topic, rate, restart)


def _frozen(followers: int, least_s: float, cluster: Cluster, rate: int) -> Figures:
    """Brokers that lead nothing stand still for `least_s` and until they have left the ISR, whose minimum is two."""
    brokers = controller_first(cluster)
    ids = [each.broker_id for each in brokers]
    orders = itertools.cycle(itertools.permutations(ids[:-followers]))
    topic = cluster.create_topic(assignment=[[*next(orders), *ids[-followers:]] for _ in range(PARTITIONS)], min_isr=2)

    def freeze() -> None:
        with paused(*brokers[-followers:]):
            time.sleep(least_s)
            wait_isr(brokers[0], topic, set(ids[:-followers]))
            time.sleep(_CALM_S)
        cluster.wait_ready()
        wait_in_sync(cluster, topic)

    return _count(cluster, topic, rate, freeze)


FAULTS: dict[str, Callable[[Cluster, int], Figures]] = {
    "frozen follower": partial(_frozen, 1, 0),
    "ISR below its minimum": partial(_frozen, 2, _REQUEST_TIMEOUT_S),
    "rolling restart": _rolling_restart,
}


def _count(cluster: Cluster, topic: str, rate: int, fault: Callable[[], None]) -> Figures:
    ended = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        producing = pool.submit(_produce, cluster.bootstrap, topic, rate, ended)
        try:
            time.sleep(_CALM_S)
            fault()
        finally:
            ended.set()
    stored = [value for values in read_back(cluster, topic, PARTITIONS).values() for value in values]
    return tally(*producing.result(), stored)


def tally(sent: int, acknowledged: set[bytes], stored: Sequence[bytes]) -> Figures:
    copies = Counter(stored)
    return {
        "sent": sent,
        "acknowledged": len(acknowledged),
        "stored twice or more": sum(count > 1 for count in copies.values()),
        "acknowledged and lost": len(acknowledged - copies.keys()),
    }


def _produce(servers: str, topic: str, rate: int, ended: threading.Event) -> tuple[int, set[bytes]]:
    """Returns the number of records sent, and the acknowledged values."""
    producer, acknowledged = Producer({"bootstrap.servers": servers, "log_level": 0}), set[bytes]()

    def delivered(error: Any, message: Any) -> None:
        if error is None:
            acknowledged.add(message.value())

    sent, began = 0, time.monotonic()
    while not ended.wait(began + sent / rate - time.monotonic()):
        key, value = records()[sent % len(records())]
        producer.produce(topic, stamped(value, sent), key, on_delivery=delivered)
        producer.poll(0)
        sent += 1
    producer.flush(_FLUSH_S)
    return sent, acknowledged
