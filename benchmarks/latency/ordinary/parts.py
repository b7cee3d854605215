"""The parts of the benchmark, and the warm-up that precedes them."""

from __future__ import annotations

import itertools
import math
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial

from benchmarks.latency.ordinary.commits import commits
from benchmarks.latency.ordinary.duplicates import FAULTS
from benchmarks.latency.ordinary.results import Figures
from benchmarks.latency.ordinary.sides import PARTITIONS, Side
from benchmarks.latency.ordinary.transactions import TRANSACTIONAL_LIBRARIES, Service, transactions
from benchmarks.latency.ordinary.window import Clients, Load, Timing, TooSlow
from benchmarks.method.rounds import log
from odradek.network.client.cluster_client import GROUP_COORDINATOR, TRANSACTION_COORDINATOR

_LOWEST, _FIRST, _HIGHEST = 50, 1000, 256_000
_PRECISION = 1.2
_STEPS_DOWN = (1, 0.85, 0.7, 0.5, 0.25, 0.1)
_LIGHT, _HEAVY = Load(100), Load(10_000, is_idempotent=True)
_LOADS = (_LIGHT, Load(500, burst=100), Load(1000), Load(3000), _HEAVY)
_CURVE = (2000, 4000, 8000, 16_000, 32_000, 64_000)
_LIMIT_MS = 250
_ROUND_TRIP_S = 0.002
_SERVICE_PARTITIONS = 6

Trial = Callable[[int], Figures | None]
"""Runs a rate, and returns None if it misses the limit."""
Rows = Iterator[tuple[str, Callable[[], Figures]]]
"""The name of each row and its measurement, which must run before the next row is taken."""


@dataclass(frozen=True)
class Plan:
    clients: Clients
    libraries: Sequence[str]
    timing: Timing
    sustain_s: float
    warm_up_s: float
    fault_rate: int


def highest_rate(short: Trial, long: Trial) -> Figures:
    """Bisects with short windows, and then steps down until a long one passes. The rate is 0 if none does."""
    passed, missed, rate = _LOWEST, _HIGHEST, _FIRST
    while missed > passed * _PRECISION:
        if short(rate) or short(rate):  # a single pause fails a short window, but need not fail a long one
            passed = rate
        else:
            missed = rate
        rate = min(4 * passed, math.isqrt(passed * missed))
    for share in _STEPS_DOWN:
        rate = int(passed * share)
        if found := long(rate):
            return {"a second": rate, "upper bound": missed, **found}
        missed = rate
    return {"a second": 0, "upper bound": missed}


def _warm_loads(side: Side, plan: Plan) -> None:
    """Every side gets its offsets topic, and then a JVM gets heavy and light loads of each kind in turn."""
    with side.topic() as topic:
        commits(side, topic, Timing(0.1, 0))
        if not side.is_jvm:
            return
        seconds, loads = plan.warm_up_s / 3, [Load(10_000), _LIGHT]
        if len(side.cluster.brokers) > 1:
            seconds = plan.warm_up_s
            loads = [replace(_HEAVY, is_secure=True), replace(_LIGHT, is_secure=True), Load(3000), _LOADS[1]]
            loads += [replace(load, library=each) for each in plan.libraries for load in (_HEAVY, _LIGHT)]
        steps = [partial(commits, side, topic, Timing(4, 0))]
        for load in loads:
            steps.append(partial(plan.clients.window, side, topic, load, Timing(6 if load.rate > 1000 else 2, 0, 0)))
        _in_turn(side, steps, seconds)


def _warm_transactions(side: Side, plan: Plan) -> None:
    """Many workers that hardly back off keep a JVM busy. Other sides get a tenth of the time, for the Java client."""
    seconds = plan.warm_up_s if side.is_jvm else plan.warm_up_s / 10
    services = [Service(each, 16, backoff_ms=5) for each in TRANSACTIONAL_LIBRARIES if each in plan.libraries]
    with side.cluster.client() as client:  # librdkafka's workers can hang while Kafka creates its internal topics
        for key_type in (GROUP_COORDINATOR, TRANSACTION_COORDINATOR):
            client.coordinator("service", key_type)
    with side.topic(_SERVICE_PARTITIONS) as topic:
        steps = [partial(transactions, plan.clients, side, topic, each, seconds / 7) for each in services]
        _in_turn(side, steps, seconds if steps else 0)


def _in_turn(side: Side, steps: Sequence[Callable[[], object]], seconds: float) -> None:
    log(f"warming {side.name} for {seconds:.0f} s")
    end, turns = time.monotonic() + seconds, itertools.cycle(steps)
    side.set_compiler_niceness(-5)
    try:
        while time.monotonic() < end:
            next(turns)()
    finally:
        side.set_compiler_niceness(0)


def _loads(side: Side, plan: Plan) -> Rows:
    with side.topic() as topic:
        for library in plan.libraries:
            if library == "Java":  # the client's own warm-up
                plan.clients.window(side, topic, replace(_HEAVY, library=library), plan.timing)
            for load in (replace(each, library=library) for each in _LOADS):
                yield str(load), partial(plan.clients.window, side, topic, load, plan.timing)


def _tls(side: Side, plan: Plan) -> Rows:
    with side.topic() as topic:
        for load in _LOADS:
            yield str(load), partial(plan.clients.window, side, topic, replace(load, is_secure=True), plan.timing)


def _distance(side: Side, plan: Plan) -> Rows:
    with side.apart(_ROUND_TRIP_S) as relays, side.topic() as topic:

        def stored_bytes() -> int:
            return min(
                sum(file.stat().st_size for file in each.glob(f"{topic}-*/*.log")) for each in side.brokers.log_dirs
            )

        def window(load: Load) -> Figures:
            found = plan.clients.window(side, topic, load, plan.timing)
            if 2 * stored_bytes() > sum(each.carried_bytes for each in relays):
                raise RuntimeError("the followers have bypassed the relays")
            return found

        for load in _LOADS:
            yield str(load), partial(window, load)


def _rate(side: Side, plan: Plan) -> Rows:
    def trial(seconds: float, rate: int) -> Figures | None:
        timing = Timing(seconds, plan.timing.lead_s, _LIMIT_MS / 1000, _LIMIT_MS)
        try:
            return plan.clients.window(side, topic, Load(rate), timing)
        except TooSlow as cpu:
            log(f"{side.name} does not sustain {rate:,} a second for {seconds:g} s (CPU: {cpu})")
            return None

    with side.topic() as topic:
        short, long = partial(trial, plan.sustain_s / 10), partial(trial, plan.sustain_s)
        yield f"librdkafka: p99 under {_LIMIT_MS} ms for {plan.sustain_s:g} s", partial(highest_rate, short, long)


def _curve(side: Side, plan: Plan) -> Rows:
    def window(rate: int) -> Figures:
        with side.topic() as topic:
            found = plan.clients.window(side, topic, Load(rate), replace(plan.timing, seconds=plan.sustain_s / 3))
            # The producer has first sent one record to each partition, which is not part of the load.
            stored, batches = sum(side.end_offsets(topic)) - PARTITIONS, side.batches(topic) - PARTITIONS
            return {**found, "records a request": stored / max(batches, 1)}

    for rate in _CURVE:
        yield str(Load(rate)), partial(window, rate)


def _commits(side: Side, plan: Plan) -> Rows:
    name = "one replica" if len(side.cluster.brokers) == 1 else "three replicas"
    with side.topic() as topic:
        yield name, partial(commits, side, topic, plan.timing)


def _partitions(side: Side, plan: Plan) -> Rows:
    """A JVM first gets time to compile the loops over many partitions."""

    def window(count: int) -> Figures:
        timing = replace(plan.timing, lead_s=plan.timing.lead_s + (plan.warm_up_s / 15 if side.is_jvm else 0))
        with side.topic(count) as topic:
            return plan.clients.window(side, topic, replace(_LIGHT, consumers=2), timing)

    for count in (12, 600):
        yield f"{count} partitions", partial(window, count)


def _transactions(side: Side, plan: Plan) -> Rows:
    """The rows of one worker come first, because they leave a JVM's compilers room to finish."""
    with side.topic(_SERVICE_PARTITIONS) as topic:
        for workers, backoff_ms in ((1, None), (1, 1), (8, None)):
            for library in (each for each in TRANSACTIONAL_LIBRARIES if each in plan.libraries):
                service = Service(library, workers, backoff_ms)
                yield str(service), partial(transactions, plan.clients, side, topic, service, plan.timing.seconds)


def _duplicates(side: Side, plan: Plan) -> Rows:
    for name, fault in FAULTS.items():
        yield f"{name}, {plan.fault_rate:,} a second", partial(fault, side.cluster, plan.fault_rate)


@dataclass(frozen=True)
class Stage:
    """Parts that share a cluster, in their order."""

    brokers: int
    parts: dict[str, Callable[[Side, Plan], Rows]]
    warm: Callable[[Side, Plan], None] | None = _warm_loads


STAGES = (
    Stage(
        3, {"loads": _loads, "tls": _tls, "commits": _commits, "rate": _rate, "curve": _curve, "distance": _distance}
    ),
    Stage(1, {"commits": _commits, "partitions": _partitions}),
    Stage(3, {"transactions": _transactions}, _warm_transactions),
    Stage(3, {"duplicates": _duplicates}, warm=None),
)
