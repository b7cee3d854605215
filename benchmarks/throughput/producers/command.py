"""What a Java or librdkafka producer with default settings gets from Odradek, and from Apache Kafka.

    python -m benchmarks.throughput.producers                     both clients on three brokers, about 20 minutes
    python -m benchmarks.throughput.producers --clients java      about 10 minutes
    python -m benchmarks.throughput.producers --sync-delay 1      every sync takes 1 ms longer
    python -m benchmarks.throughput.producers --only flat --tree ../previous

Odradek syncs, as it does by default. `kafka` does not, and `kafka-syncs` is the same cluster with `flush.messages=1`
on the topic. The method is that of `benchmarks.matrix`. Each ratio is the median of the ratios within the rounds.
"""

from __future__ import annotations

import argparse
import json
import signal
import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from copy import copy
from dataclasses import asdict, replace
from pathlib import Path

from benchmarks.matrix.clusters import KAFKA, ODRADEK, Target, Variant, targets_of, with_syncs
from benchmarks.matrix.command import QUICK_PLAN, add_target_options, positive, variants_of
from benchmarks.matrix.measure import Matrix, Plan, rows_of
from benchmarks.method.results import Row, legend
from benchmarks.method.rounds import flagged, log
from benchmarks.throughput.producers.loads import CLIENTS, LOADS, SYNCING_KAFKA, Client, Load
from odradek.log.files.handles import raise_descriptor_limit
from tests.support.paths import ROOT

PLAN = Plan(seconds=1.5, jvm_s=25, jvm_each_s=2, settle_s=10, spare_s=6)
"""Kafka's cluster is warmed twice: with syncs and without."""

Rates = Mapping[str, Sequence[Row]]
"""The rates of the loads, by the target to which their ratios refer."""


def _counts(row: Row, own: str, base: str) -> bool:
    """A disturbed figure never counts, and that of a Kafka that is still compiling only if it is the better one."""
    is_disturbed = "invalid" in (*row.flags[own], *row.flags[base])
    return not is_disturbed and ("compiling" not in row.flags[base] or row.ratios[own] < 1)


def table(rates: Rates) -> Iterator[str]:
    """Markdown, followed by the median and the worst of the ratios that count."""
    loads = list({row.name: row for rows in rates.values() for row in rows}.values())
    targets = list(dict.fromkeys(name for row in loads for name in row.values))
    pairs = [(own, base) for own in targets for base in rates if own != base and not own.startswith(KAFKA.name)]
    pairs = [(own, base) for own, base in pairs if any(own in row.ratios for row in rates[base])]
    yield "| " + " | ".join(["Records a second", *targets, *(f"{own} / {base}" for own, base in pairs)]) + " |"
    yield "|---|" + "--:|" * (len(targets) + len(pairs))
    for at, row in enumerate(loads):
        cells = [flagged(f"{row.values[it]:,.0f}", row.flags[it]) if it in row.values else "" for it in targets]
        ratios = (rates[base][at].ratios.get(own) for own, base in pairs)
        yield "| " + " | ".join([row.name, *cells, *("" if each is None else f"{each:.2f}" for each in ratios)]) + " |"
    yield ""
    for own, base in pairs:
        measured = [row for row in rates[base] if own in row.ratios]
        valid = {row.name: row.ratios[own] for row in measured if _counts(row, own, base)}
        if valid:
            median, worst = statistics.median(valid.values()), min(valid, key=valid.__getitem__)
            yield f"- {own} / {base}: median {median:.2f}, worst {valid[worst]:.2f} ({worst}), of {len(valid)} loads"
        else:
            yield f"- {own} / {base}: no valid load"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, names = parser.add_argument, ", ".join(each.name for each in LOADS)
    add("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    add("--only", default="", help=f"comma-separated parts of these names: {names}")
    add("--brokers", type=int, choices=(1, 3), default=3)
    add("--sync-delay", type=positive, default=0, metavar="MS", help="add this to every sync")
    add("--seconds", type=float, help=f"the length of a window ({PLAN.seconds:g})")
    add("--rounds", type=positive, help=f"the number of windows ({PLAN.rounds})")
    add("--warm-up", type=float, help=f"seconds for each of Kafka's brokers, with syncs and without ({PLAN.jvm_s:g})")
    add("--settle", type=float, help=f"seconds a load may wait for Kafka's compilers ({PLAN.settle_s:g})")
    add("--quick", action="store_true", help="one short round without warm-up, to see that everything runs")
    add(
        "--output", type=Path, default=ROOT / "build" / "bench" / "producers.json", help="Markdown is written beside it"
    )
    add_target_options(parser)
    parser.set_defaults(targets=f"{ODRADEK.name},{KAFKA.name}")
    return parser


def _plan(options: argparse.Namespace) -> Plan:
    given = {"seconds": options.seconds, "rounds": options.rounds, "jvm_s": options.warm_up, "settle_s": options.settle}
    plan = replace(QUICK_PLAN if options.quick else PLAN, **{key: it for key, it in given.items() if it is not None})
    if not plan.seconds > 0 or not plan.jvm_s >= 0 or not plan.settle_s >= 0:
        raise ValueError("--seconds, --warm-up and --settle take a number of seconds")
    return replace(plan, pure_rounds=plan.rounds)


def _with_syncing_kafka(targets: Sequence[Target]) -> Iterator[Target]:
    for target in targets:
        if target.name == KAFKA.name:
            syncing = copy(target)
            syncing.name = SYNCING_KAFKA
            yield syncing
        yield target


def _write(path: Path, results: Mapping[str, Rates]) -> str:
    """Write the results so far, and return their Markdown."""
    text = "\n".join(line for name, rates in results.items() for line in (f"## {name}", "", *table(rates), ""))
    text = "\n".join([text, *legend(text), ""])
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(results, default=asdict))
    path.with_suffix(".md").write_text(text, encoding="utf-8")
    return text


def _run(loads: Sequence[Load], variants: Sequence[Variant], plan: Plan, options: argparse.Namespace) -> dict[str, str]:
    """Measure and print everything. Returns the failures."""
    results: dict[str, dict[str, list[Row]]] = {}
    failures: dict[str, str] = {}
    with targets_of(variants, options.brokers) as started:
        for target in started:
            target.start()
        targets = list(_with_syncing_kafka(started))
        for name in dict.fromkeys(options.clients):
            rates = results[name] = {SYNCING_KAFKA: [], KAFKA.name: []}
            with closing(Client(name)) as client:
                matrix = Matrix(plan, len(loads), client.sending)
                for target in targets:
                    matrix.warm(target, loads)
                for load in loads:
                    if runs := matrix.runs(load, targets):
                        for base, rows in rates.items():
                            rows.append(rows_of(load, runs, base)[0])
                        figures = rates[KAFKA.name][-1].values.items()
                        log(f"{name}, {load.name}: " + ", ".join(f"{each} {rate:,.0f}" for each, rate in figures))
                    _write(options.output, results)
            failures |= {f"{name}: {what}": text for what, text in matrix.failures.items()}
    print(_write(options.output, results), end="")
    return failures


def main() -> None:
    """Run it from the command line."""
    parser = _parser()
    options = parser.parse_args()
    try:
        plan, chosen = _plan(options), variants_of(options)
        if not (loads := [each for each in LOADS if any(part in each.name for part in options.only.split(","))]):
            raise ValueError(f"no load has {options.only!r} in its name")
    except ValueError as error:
        parser.error(str(error))
    variants = [
        replace(each if each.kind == "kafka" else with_syncs(each), sync_delay_ms=options.sync_delay, is_secured=False)
        for each in chosen
    ]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    raise_descriptor_limit(4096)
    if failures := _run(loads, variants, plan, options):
        sys.exit("\n".join(f"{name} failed: {text}" for name, text in failures.items()))
