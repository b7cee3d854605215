"""Ordinary clients with their default settings at a fixed rate, beside Apache Kafka 3.9.1.

    python -m benchmarks.latency.ordinary [--quick] [--sides kafka,odradek] [--parts loads,rate] [--save FILE]

A producer sends keyed JSON of about 230 bytes to 24 partitions with three replicas on three brokers. Each record is
timed from when it was due until a consumer of the same library has it. One side runs at a time. With `--rounds`, all
run together and take turns at each row, whose figures are then medians. The parts are:

    loads         five loads with each client; "100 records and a flush" is due five times a second
    tls           the same with librdkafka over TLS and SCRAM
    distance      the same with librdkafka, and with 2 ms added to each round trip between the brokers
    rate          the highest rate that librdkafka sustains with a p99 under 250 ms
    curve         librdkafka at 2,000 to 64,000 records a second, each for a third of `--sustain`, with request sizes
    commits       asynchronous commits of single records, on three brokers and on one
    partitions    100 records a second on one broker, with two librdkafka consumers that each read all partitions
    transactions  six records and an offset in each, from one worker and from eight, with librdkafka and Java; a row
                  with a short `retry.backoff.ms`, and the side no-holds, show the share of the client's backoff
    duplicates    the records that librdkafka stores twice or loses in three faults

CPU time is a share of one core. Other work is a share of the machine, and above 5% it invalidates a timed row, as do a
JVM's compilers; such a row's window is repeated. A note says when a client may be the limit: the producer sent a tenth
of its records 100 ms late, or it or the consumer took 60% of a core. A record that takes until 3 s after its window
counts as not delivered.
"""

from __future__ import annotations

import argparse
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

from benchmarks.latency.ordinary.parts import STAGES, Plan, Stage
from benchmarks.latency.ordinary.results import Results
from benchmarks.latency.ordinary.sides import KAFKA_4, running, variant_named
from benchmarks.latency.ordinary.window import LIBRARIES, Clients, Timing
from benchmarks.matrix.clusters import Variant

_PARTS = list(dict.fromkeys(name for stage in STAGES for name in stage.parts))
_WINDOWS = ("loads", "tls", "distance", "partitions", "transactions")
"""The parts whose rows are short enough to repeat."""


def _some_of(known: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if not set(names := text.split(",")) <= set(known):
            raise argparse.ArgumentTypeError(f"choose from {','.join(known)}")
        return names

    return parse


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    sides = (
        "comma-separated: kafka, kafka-4 (4.4.0, only for transactions), odradek, a commit, "
        "or this tree with synced (its default syncs), two-disks, memory-pool, no-holds or depth-N"
    )
    add("--sides", default="kafka,odradek", help=sides)
    add("--parts", type=_some_of(_PARTS), default=_PARTS[:-1], help="comma-separated (all but duplicates)")
    add("--clients", type=_some_of(LIBRARIES), default=LIBRARIES, help=f"of the loads ({','.join(LIBRARIES)})")
    add("--only", default="", help="only rows whose name contains this text")
    add("--seconds", type=float, default=4, help="of a window (4)")
    add("--rounds", type=int, default=1, help="alternating windows for each row that is short enough (1)")
    add("--sustain", type=float, default=30, help="seconds for which the highest rate must hold (30)")
    add("--warm-up", type=float, default=150, help="seconds for three JVMs; one gets a third (150)")
    add("--attempts", type=int, default=3, help="at a window that other work or a JVM's compilers disturb (3)")
    add("--fault-rate", type=int, default=300, help="records a second while duplicates are counted (300)")
    add("--quick", action="store_true", help="tiny windows and no warm-up, which only show that it runs")
    add("--save", type=Path, help="a JSON file that gets each row at once, and keeps its other rows")
    return parser


def _run(variants: Sequence[Variant], stage: Stage, plan: Plan, results: Results, options: argparse.Namespace) -> None:
    """Measure the chosen parts of a stage, on sides that run together."""
    names, parts = ", ".join(each.name for each in variants), [name for name in stage.parts if name in options.parts]
    with results.guarded(f"{names}, {', '.join(parts)}"), ExitStack() as stack:
        sides = [stack.enter_context(running(each, stage.brokers)) for each in variants]
        for side in sides:
            if stage.warm:
                stage.warm(side, plan)
        for part in parts:
            rounds, attempts = (options.rounds, options.attempts) if part in _WINDOWS else (1, 1)
            with results.guarded(f"{names}, {part}"):
                for rows in zip(*(stage.parts[part](side, plan) for side in sides), strict=True):
                    for side, (row, work) in rounds * list(zip(sides, rows, strict=True)):
                        results.measure(part, row, side.name, work, 1 if options.quick else attempts)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run it from the command line. The exit code is 1 if a row has failed."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if min(options.seconds, options.sustain, options.attempts, options.rounds, options.fault_rate) <= 0:
        parser.error("--seconds, --sustain, --attempts, --rounds and --fault-rate must be positive")
    names = options.sides.split(",")
    if KAFKA_4.name in names and set(options.parts) != {"transactions"}:
        parser.error(f"the side {KAFKA_4.name} needs --parts transactions")
    with tempfile.TemporaryDirectory(prefix="ordinary-") as directory, closing(Clients(Path(directory))) as clients:
        try:
            variants = [KAFKA_4 if name == KAFKA_4.name else variant_named(name, Path(directory)) for name in names]
        except ValueError as error:
            parser.error(str(error))
        try:
            results = Results(options.save, options.only)
        except (OSError, ValueError) as error:
            parser.error(f"cannot use {options.save}: {error}")
        plan = Plan(
            clients, options.clients, Timing(options.seconds), options.sustain, options.warm_up, options.fault_rate
        )
        if options.quick:
            plan = replace(plan, timing=Timing(0.3, 0.1, 1), sustain_s=1, warm_up_s=0)
        try:
            for stage in STAGES:
                if not stage.parts.keys().isdisjoint(options.parts):
                    for together in [variants] if options.rounds > 1 else [[each] for each in variants]:
                        _run(together, stage, plan, results, options)
        finally:
            print("\n".join(results.markdown()))
    if results.failures:
        raise SystemExit(1)
