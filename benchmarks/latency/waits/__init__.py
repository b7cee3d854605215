"""What applications wait for: four clients with their default settings, beside Apache Kafka 3.9.1 and 4.4.0.

    python -m benchmarks.latency.waits [--quick] [--json] [--brokers 1,3] [--targets odradek,kafka,kafka-4] [--kafka4]

A transaction writes three records of 100 bytes; in the loop, it has read them and also commits their offset. The first
record of a topic is timed from a new producer's `send`, and creates the topic. Every topic is on all brokers. A lone
client would leave a JVM cold, so each Kafka is first warmed by 24 Java producers at once. `benchmarks.method.rounds`
has the rest of the method. The last lines compare Odradek with the faster Kafka of each row.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median

from confluent_kafka import Producer

from benchmarks.latency.waits import clients, counts
from benchmarks.latency.waits.clients import INPUT, OUTPUT, Client, Java
from benchmarks.method.clusters import comparable_cluster, comparable_kraft
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.rounds import Comparison, Conditions, Found, Outcome, limits_of, log, parser_of, report
from benchmarks.method.targets import start_zookeeper
from benchmarks.method.warm_up import is_jvm
from tests.support.cluster import KAFKA4

_TRANSACTIONS = 20
_WARMING_PRODUCERS = 24
_NAMES = (f"waits-{number}" for number in count())
_TIMED: dict[str, Callable[[Client, str], float]] = {
    "transaction": lambda client, servers: client.transactions(servers, next(_NAMES), _TRANSACTIONS, False),
    "consume-transform-produce": lambda client, servers: client.transactions(
        servers, next(_NAMES), _TRANSACTIONS, True
    ),
    "first record of a topic": lambda client, servers: client.first_record(servers, next(_NAMES)),
}
_COUNTED = {
    "abort after a commit": (f"fatal errors in {counts.ABORTS}", counts.fatal_aborts),
    "record after its limit was raised": (f"refusals in {counts.RAISES}", counts.refused_records),
}


def _start(stack: ExitStack, target: str, brokers: int, has_kafka4: bool) -> str:
    """Returns the bootstrap servers of a cluster that has the input and the output topic."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="waits-")))
    if target == "kafka-4":
        cluster = comparable_kraft(brokers, directory)
    else:
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        settings = KAFKA4 if has_kafka4 and target == "odradek" else {}
        cluster = comparable_cluster(
            ["kafka" if is_jvm(target) else "odradek"] * brokers, directory, zookeeper.connect, settings
        )
    stack.callback(cluster.kill)
    cluster.start()
    for topic in (INPUT, OUTPUT):
        cluster.create_topic(topic, replication_factor=brokers)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(30_000):  # no consumer reaches the end, where its fetch would wait
        producer.produce(INPUT, clients.VALUE)
    assert not producer.flush(clients.TIMEOUT_S)
    return cluster.bootstrap


def _warm(java: Java, servers: str, seconds: float) -> None:
    """Every target gets the same number of topics."""
    for _ in range(4):
        java.first_record(servers, next(_NAMES), _WARMING_PRODUCERS)
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        java.transactions(servers, next(_NAMES), 50, True, _WARMING_PRODUCERS)


def _window(case: str, client: Client, servers: str) -> Found:
    return {"ms": _TIMED[case](client, servers)}


def _compare(comparison: Comparison, options: argparse.Namespace, java: Java, brokers: int) -> None:
    size = "one broker" if brokers == 1 else f"{brokers} brokers"
    titled: dict[str, Client] = {
        "Java": java,
        "librdkafka": clients.Librdkafka(),
        "kafka-python": clients.KafkaPython(),
        "aiokafka": clients.Aiokafka(),
    }
    with ExitStack() as stack:
        servers = {target: _start(stack, target, brokers, options.kafka4) for target in options.targets.split(",")}
        for target, each in () if options.quick else servers.items():
            log(f"warming {target} on {size}")
            _warm(java, each, limits_of(options).jvm_s * (3 + brokers) / 4 if is_jvm(target) else 1)
        for case in _TIMED:
            for title, client in titled.items():
                if options.only in (name := f"{case}, {size}: {title}"):
                    comparison.compare(
                        name, {target: partial(_window, case, client, each) for target, each in servers.items()}
                    )
        for case, (unit, run) in _COUNTED.items():
            for target, each in servers.items() if options.only in (name := f"{case}, {size}: librdkafka") else ():
                with (meter := LoadMeter()).watching():
                    found = run(each, next(_NAMES))
                comparison.record(name, target, [{unit: found}], Conditions.of(meter))


def _summarize(outcome: Outcome) -> None:
    gains: dict[str, list[float]] = {}
    for name, units in outcome.workloads.items():
        times = {target: each.median for target, each in units.get("ms", {}).items()}
        if (ours := times.pop("odradek", None)) and times:
            gains.setdefault(name.partition(":")[0], []).append(min(times.values()) / ours)
    for case, each in gains.items():
        log(f"{case}: {median(each):.1f} times the rate of the faster Kafka ({min(each):.1f} to {max(each):.1f})")


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__, spare=20)
    parser.add_argument("--brokers", default="1,3", help="comma-separated sizes of the clusters (1,3)")
    parser.add_argument("--targets", default="odradek,kafka,kafka-4", help="comma-separated (odradek,kafka,kafka-4)")
    parser.add_argument("--kafka4", action="store_true", help="enable that feature, and so transaction version 2")
    options = parser.parse_args()
    if not set(options.targets.split(",")) <= {"odradek", "kafka", "kafka-4"}:
        parser.error("the targets are odradek, kafka and kafka-4")
    logging.disable()  # the clients log each retriable error
    limits = replace(limits_of(options), jvm_s=0, jvm_each_s=0, extra_s=1)
    comparison = Comparison(options.rounds or (1 if options.quick else 3), limits)
    with closing(Java()) as java:
        for brokers in map(int, options.brokers.split(",")):
            _compare(comparison, options, java, brokers)
    _summarize(comparison.outcome)
    report(comparison.outcome, options.json)
