"""A rebalance of a hundred members, over sockets.

    python -m benchmarks.components.group_load [--quick] [--json] [--targets odradek,kafka] [--rounds N] [--only TEXT]

The 100 members have a connection each and share 1,000 partitions. The time runs from the first JoinGroup to the last
assignment, and includes a `group.initial.rebalance.delay.ms` of 300 ms. `benchmarks.components.groups` measures the
same inside Odradek's coordinator, and `benchmarks.throughput.small_requests` measures offset commits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from benchmarks.components.groups import rebalance_over_sockets
from benchmarks.method.hammer import COMMIT_ERROR_AT, commit_frame, wait_answered
from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.method.targets import CLOCK, HOST, Target, cpu_seconds
from benchmarks.throughput.data_path import running_targets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

ROUNDS = 5
LIMIT_S = 120.0
DELAY = {"group.initial.rebalance.delay.ms": "300"}
TOPIC = "topic"


def rebalance(target: Target, group: str) -> Found:
    port = int(target.address.rpartition(":")[2])
    used = cpu_seconds(target.pid)
    seconds = asyncio.run(asyncio.wait_for(rebalance_over_sockets(HOST, port, group), LIMIT_S))
    return {"s": seconds, "CPU ms": (cpu_seconds(target.pid) - used) * 1000}


def prepare(target: Target) -> None:
    """A topic to commit offsets of, and a coordinator that has loaded."""
    target.create_topic(TOPIC)
    with ClusterClient(target.address, "benchmark", CLOCK) as client:
        client.coordinator("commits-0")
    wait_answered(target.address, commit_frame("commits-0", TopicPartition(TOPIC, 0), 1), COMMIT_ERROR_AT)


def workloads(target: Target) -> Callable[[int], Workloads]:
    return lambda number: {"rebalance of 100 members": partial(rebalance, target, f"rebalance-{number}")}


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__)
    parser.add_argument("--targets", default="odradek,kafka", help="comma-separated")
    options = parser.parse_args()
    with running_targets(options.targets, DELAY) as targets:
        for target in targets:
            prepare(target)
        made = {target.name: workloads(target) for target in targets}
        outcome = run_rounds(made, options.rounds or (1 if options.quick else ROUNDS), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
