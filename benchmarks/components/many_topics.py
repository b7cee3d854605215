"""How long requests take that name many topics, and one that names a single topic.

    python -m benchmarks.components.many_topics [--topics 500] [--rounds 3] [--sync-delay 2] [--tree ../previous]

Each topic has one partition on all three brokers, and one config. The targets take turns in each round. A request is
timed until its response. Its CPU time is that of all brokers until each has made or deleted the logs. With
`--targets odradek,kafka`, Apache Kafka runs too, without a warm-up.
"""

from __future__ import annotations

import argparse
import signal
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from benchmarks.matrix.clusters import ODRADEK, targets_of, with_syncs
from benchmarks.matrix.command import add_target_options, positive, variants_of
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_clients import CLIENT_ID
from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import Spread, flagged, log
from benchmarks.method.targets import CLOCK
from odradek.log.files.handles import raise_descriptor_limit
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages import incremental_alter_configs as alter
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.timer.polling import wait_until

_BROKERS, _TOPIC, _TIMEOUT_MS, _LONE_TOPICS = 3, 2, 300_000, 9


def steps(names: Sequence[str]) -> Iterator[tuple[str, Any, str, int]]:
    """The life of topics: each step's name, its request, the response's list of results, and the logs that remain."""
    configs = [CreatableTopicConfig(name="retention.ms", value="86400000")]
    topics = [CreatableTopic(name=it, num_partitions=1, replication_factor=_BROKERS, configs=configs) for it in names]
    yield "create", CreateTopicsRequest(topics=topics, timeout_ms=_TIMEOUT_MS), "topics", len(names)
    asked = [DescribeConfigsResource(resource_type=_TOPIC, resource_name=it, configuration_keys=None) for it in names]
    yield "describe", DescribeConfigsRequest(resources=asked), "results", len(names)
    changes = [alter.AlterableConfig(name="retention.ms", config_operation=0, value="172800000")]
    altered = [alter.AlterConfigsResource(resource_type=_TOPIC, resource_name=it, configs=changes) for it in names]
    yield "alter", alter.IncrementalAlterConfigsRequest(resources=altered), "responses", len(names)
    yield "delete", DeleteTopicsRequest(topic_names=list(names), timeout_ms=_TIMEOUT_MS), "responses", 0


def measure(brokers: Brokers, prefix: str, count: int) -> Iterator[tuple[str, float, float]]:
    """Yield each step with its seconds and its CPU seconds. Raises RuntimeError."""

    def has_logs(wanted: int) -> bool:
        return all(len(list(each.glob(f"{prefix}.*-0"))) == wanted for each in brokers.log_dirs)

    with ClusterClient(brokers.bootstrap, CLIENT_ID, CLOCK, request_timeout_ms=_TIMEOUT_MS) as client:
        client.metadata([])
        for name, request, results, logs in steps([f"{prefix}.{number}" for number in range(count)]):
            cpu_s, began = brokers.cpu_seconds(), time.perf_counter()
            response = client.call_controller(request, max_version=5)
            seconds = time.perf_counter() - began
            if failed := [each for each in getattr(response, results) if each.error_code]:
                raise RuntimeError(f"{name} failed: {failed[0]}")
            if not wait_until(partial(has_logs, logs), CLOCK, _TIMEOUT_MS, 50):
                raise RuntimeError(f"after {name}, not every broker has {logs} logs")
            yield name, seconds, brokers.cpu_seconds() - cpu_s
    wait_until(lambda: not any(any(each.glob(f"{prefix}.*")) for each in brokers.log_dirs), CLOCK, _TIMEOUT_MS, 50)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--topics", type=positive, default=500)
    parser.add_argument("--rounds", type=positive, default=3)
    parser.add_argument("--sync-delay", type=float, default=2, metavar="MS", help="add this to every sync (2)")
    add_target_options(parser)
    parser.set_defaults(targets=ODRADEK.name)
    options = parser.parse_args()
    try:
        variants = [replace(with_syncs(each, options.sync_delay), is_secured=False) for each in variants_of(options)]
    except ValueError as error:
        parser.error(str(error))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    raise_descriptor_limit(4096)
    found: dict[str, dict[str, list[tuple[float, float]]]] = defaultdict(lambda: defaultdict(list))
    with targets_of(variants, _BROKERS) as targets, (meter := LoadMeter()).watching():
        for target in targets:
            target.start()
        for number, count in enumerate([1] * _LONE_TOPICS + [options.topics] * options.rounds):
            for target in targets:
                for name, seconds, cpu_s in measure(target.brokers, f"round{number}", count):
                    found[f"{name} {count}"][target.name].append((seconds * 1000, cpu_s * 1000))
                    if count > 1:
                        log(f"{target.name}: {name} took {seconds:.2f} s, and {cpu_s:.2f} s of CPU time")
    print(flagged("milliseconds: median (least to greatest); the brokers' CPU time", ["invalid"] * meter.is_busy))
    for name, by_target in found.items():
        for title, samples in by_target.items():
            waits, cpu = zip(*samples, strict=True)
            print(f"{name:<14} {title:<10} {Spread.of(waits)}; {statistics.median(cpu):,.0f}")


if __name__ == "__main__":
    main()
