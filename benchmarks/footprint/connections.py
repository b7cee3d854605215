"""What a thousand idle connections cost a broker.

    python -m benchmarks.footprint.connections [--quick] [--json] [--targets odradek,kafka] [--rounds N] [--only TEXT]

Each connection sends one ApiVersions request and stays open. `benchmarks.throughput.small_requests` measures busy
connections.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

from benchmarks.method.hammer import PRODUCE_ERROR_AT, exchange, produce_frame, wait_answered
from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, percentiles, report, run_rounds
from benchmarks.method.targets import CLOCK, BrokerTarget, Target, cpu_seconds, resident_mb
from benchmarks.throughput.data_path import running_targets
from odradek.log.files.handles import raise_descriptor_limit
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest

ROUNDS = 3
IDLE, BUSY = 1000, 100
SECONDS = 4.0
SPARE_DESCRIPTORS = 200
FEW = 20


def connect(target: Target, count: int) -> Found:
    """So many at once, and what they took of the server."""
    host, _, port = target.address.rpartition(":")
    request = ApiVersionsRequest(client_software_name="benchmark", client_software_version="1")
    before, used = resident_mb(target.pid), cpu_seconds(target.pid)
    began = time.perf_counter()
    with ExitStack() as stack:
        for _ in range(count):
            one = stack.enter_context(Connection(host, int(port), "benchmark", CLOCK, 30_000, 30_000))
            one.call(request, 3)
        took, used = time.perf_counter() - began, cpu_seconds(target.pid) - used
        kilobytes = (resident_mb(target.pid) - before) * 1024 / count
    return {"per s": count / took, "CPU us each": used / count * 1e6, "KB each": kilobytes}


def idle(target: Target, count: int, first: Found) -> Found:
    """`first` keeps the memory of the first time: later ones get what the earlier have given back."""
    if not first:
        connect(target, min(count, FEW))
    found = connect(target, count)
    first.setdefault("KB each", found["KB each"])
    return found | first


def busy(target: Target, topic: str, count: int, seconds: float, partitions: int = 1) -> Found:
    """One record a request on `count` connections, for `benchmarks.throughput.interpreters`."""
    target.create_topic(topic, partitions)
    try:
        frames = [produce_frame(topic, partition=number % partitions) for number in range(count)]
        for frame in frames[:partitions]:
            wait_answered(target.address, frame, PRODUCE_ERROR_AT)
        used = cpu_seconds(target.pid)
        done = exchange(target.address, frames, PRODUCE_ERROR_AT, seconds)
        used = cpu_seconds(target.pid) - used
    finally:
        target.delete_topic(topic)
    each = {"per s": done.count / done.seconds, "CPU us each": used / done.count * 1e6}
    return each | percentiles(done.latencies_ms)


def workloads(target: Target, count: int) -> Callable[[int], Workloads]:
    found = {f"{count:,} idle connections": partial(idle, target, count, {})}
    return lambda _: found if isinstance(target, BrokerTarget) else {}


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__)
    parser.add_argument("--targets", default="odradek,kafka", help="comma-separated")
    options = parser.parse_args()
    count = 50 if options.quick else IDLE
    raise_descriptor_limit(count + SPARE_DESCRIPTORS)
    with running_targets(options.targets) as targets:
        made = {target.name: workloads(target, count) for target in targets}
        outcome = run_rounds(made, options.rounds or (1 if options.quick else ROUNDS), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
