"""The latency of small requests while another client sends the most expensive legal ones.

    python -m benchmarks.interference.bystander [--quick] [--json] [--targets odradek,pure,kafka] [--tree DIR]
        [--only TEXT]

Three bystanders each send a request every 5 ms: a Produce and a Fetch on another topic, and a Fetch on a partition that
receives the expensive requests. The figure is the longest wait of each, and the target is under 100 ms. Every expensive
request must succeed, except that Kafka 3.9.1 fails the batch with equal offset deltas. Odradek is measured from its
first such request; Kafka first runs each case unmeasured.
"""

from __future__ import annotations

import argparse
import random
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import cache, partial

from benchmarks.matrix.clusters import Target, targets_of
from benchmarks.matrix.command import add_target_options, variants_of
from benchmarks.matrix.loop import Loop
from benchmarks.matrix.measure import limited
from benchmarks.matrix.records import batches, event
from benchmarks.matrix.writers import ErrorResponse, Producer
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_clients import CLIENT_ID, MODERN
from benchmarks.method.raw_topic import RawTopic, raw_topic
from benchmarks.method.rounds import Comparison, Conditions, Found, log, report
from benchmarks.method.targets import CLOCK
from benchmarks.method.warm_up import QUICK
from odradek.log.files.handles import raise_descriptor_limit
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder, encode_record
from odradek.network.client.connection import Connection
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.message import Request
from tests.support import wire

_TARGET_MS = 100
_PAUSE_S = 0.005
_SECONDS, _QUICK_SECONDS, _QUICK_SCALE = 1.5, 0.1, 0.01
_LIMIT_S = 150
_LARGE = {"max.message.bytes": str(64 * 1024 * 1024)}
"""So that a rebuilt batch is accepted. The batches that are sent are within the default of 1 MB."""


def _empty_records(count: int) -> bytes:
    builder, now_ms = BatchBuilder(codec=Codec.ZSTD), wire.now_ms()
    builder.append_encoded(encode_record(0, 0, None, b"", ()) * count, count, now_ms, now_ms)
    return bytes(builder.build())


def _repeated_events(count: int) -> bytes:
    builder, now_ms, draw = BatchBuilder(codec=Codec.ZSTD), wire.now_ms(), random.Random(0)
    events = [event(draw) for _ in range(1000)]
    for number in range(count):
        builder.append(now_ms, *events[number % len(events)])
    return bytes(builder.build())


def _zeros(count: int) -> bytes:
    return bytes(wire.batch([bytes(1000)] * count, codec=Codec.ZSTD))


@dataclass(frozen=True)
class _Case:
    """Every connection sends `batch(records)` to every partition in one request."""

    name: str
    batch: Callable[[int], bytes]
    records: int
    partitions: int = 1
    connections: int = 1
    configs: Mapping[str, str] = field(default_factory=dict)
    kafka_fails: bool = False

    def scaled(self, scale: float) -> _Case:
        records, partitions, connections = (
            max(1, int(each * scale)) for each in (self.records, self.partitions, self.connections)
        )
        return replace(self, records=records, partitions=partitions, connections=connections)


_CASES = (
    _Case(
        "2,000,000 empty zstd records with equal offset deltas",
        cache(_empty_records),
        2_000_000,
        configs=_LARGE,
        kafka_fails=True,
    ),
    _Case(
        "20 MB of zstd records for a gzip topic",
        cache(_repeated_events),
        90_000,
        configs={**_LARGE, "compression.type": "gzip"},
    ),
    _Case("200 connections, each expanding 4 KB to 1 MB", cache(_zeros), 1000, connections=200),
    # Last, because its topic is not deleted: that would take longer than the measurement.
    _Case("2,000 partitions in a request", lambda records: batches("lz4", records)[0], 3, partitions=2000),
)


class _FailedProducer(Producer):
    """Continues after UNKNOWN_SERVER_ERROR, and does not count that request as acknowledged."""

    def step(self, loop: Loop) -> None:
        try:
            super().step(loop)
        except ErrorResponse as error:
            if error.codes != {ErrorCode.UNKNOWN_SERVER_ERROR}:
                raise
            if loop.continues:
                self.send()
            else:
                loop.active -= 1


def _longest_ms(topic: RawTopic, request: Request, version: int, done: threading.Event) -> float:
    address, longest = topic.client.brokers()[topic.metadata.partitions[0].leader], 0.0
    with Connection(address.host, address.port, CLIENT_ID, CLOCK, socket_timeout_ms=_LIMIT_S * 1000) as connection:
        while not (longest and done.wait(_PAUSE_S)):
            began = time.perf_counter()
            response = connection.call(request, version)
            longest = max(longest, time.perf_counter() - began)
            if any(API[request.API_KEY].error_codes(response)):
                raise RuntimeError(f"a bystander got an error: {response}")
    return longest * 1000


def _window(loop: Loop, heavy: RawTopic, other: RawTopic, seconds: float) -> Found:
    def first_batch(topic: RawTopic) -> Request:
        return wire.fetch_request(topic.name, 0, partition_max_bytes=len(batches("none", 1)[0]))

    probes = {
        "max ms, produce to another topic": (
            other,
            wire.produce_request(other.name, batches("none", 1)[0]),
            MODERN.produce,
        ),
        "max ms, fetch from another topic": (other, first_batch(other), wire.FETCH_VERSION),
        "max ms, fetch from the same partition": (heavy, first_batch(heavy), wire.FETCH_VERSION),
    }
    done = threading.Event()
    with ThreadPoolExecutor(len(probes)) as pool:
        waits = {unit: pool.submit(_longest_ms, *probe, done) for unit, probe in probes.items()}
        try:
            loop.run(seconds, patience_s=_LIMIT_S)
        finally:
            done.set()
    return {unit: each.result() for unit, each in waits.items()}


def _prepare(case: _Case, target: Target, stack: ExitStack) -> Callable[[float], Found]:
    """Returns a function that runs and verifies one window. `stack` deletes the topics."""
    brokers = target.brokers
    other = stack.enter_context(raw_topic(brokers))
    heavy = stack.enter_context(raw_topic(brokers, case.partitions, configs=case.configs, keep=case.partitions > 1))

    def producer(topic: RawTopic, request: Mapping[int, bytes], kind: type[Producer] = Producer) -> Producer:
        return kind(topic.connect(topic.metadata.partitions[0].leader), topic.name, [request])

    first, unrelated = (producer(each, {0: batches("none", 1)[0]}) for each in (heavy, other))
    Loop([first, unrelated]).run(0)
    _window(Loop([]), heavy, other, 0)
    request = dict.fromkeys(range(case.partitions), case.batch(case.records))
    kind = _FailedProducer if case.kafka_fails and target.is_jvm else Producer
    producers = [producer(heavy, request, kind) for _ in range(case.connections)]

    def window(seconds: float) -> Found:
        found = _window(Loop(producers), heavy, other, seconds)
        heavy.expect_ends(sum((each.offsets() for each in (first, *producers)), Counter[int]()))
        return found

    return window


def _measure(comparison: Comparison, case: _Case, target: Target, seconds: float) -> None:
    with limited(_LIMIT_S + 2 * seconds), ExitStack() as stack:
        window = partial(_prepare(case, target, stack), seconds)
        if target.is_jvm:
            window()
        with (meter := LoadMeter()).watching():
            found = window()
    comparison.record(case.name, target.name, [found], Conditions.of(meter))
    if (longest := max(found.values())) >= _TARGET_MS:
        log(f"{case.name}: {target.name} kept a bystander waiting for {longest:,.0f} ms")


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="a hundredth of each size, to see that everything runs")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--only", default="", help="only cases whose name contains this text")
    parser.add_argument("--seconds", type=float, help=f"how long expensive requests are sent ({_SECONDS:g})")
    add_target_options(parser)
    options = parser.parse_args()
    cases = [each.scaled(_QUICK_SCALE if options.quick else 1) for each in _CASES if options.only in each.name]
    if not cases:
        parser.error(f"no case contains {options.only!r}: {'; '.join(each.name for each in _CASES)}")
    try:
        variants = variants_of(options)
    except ValueError as error:
        parser.error(str(error))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    raise_descriptor_limit()
    comparison = Comparison(1, QUICK)
    with targets_of(variants, 1) as targets:
        for target in targets:
            for case in cases:
                try:
                    if not target.is_running:
                        target.start()
                    _measure(
                        comparison, case, target, options.seconds or (_QUICK_SECONDS if options.quick else _SECONDS)
                    )
                except Exception as error:  # the other cases are measured on a new broker
                    comparison.fail(target.name, case.name, error)
                    target.stop()
            target.stop()
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
