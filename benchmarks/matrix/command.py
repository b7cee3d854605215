"""Odradek beside Apache Kafka on a matrix of realistic workloads. docs/development/microbenchmarks.md has the method.

    python -m benchmarks.matrix                          the fixed cells, about 10 minutes
    python -m benchmarks.matrix --synced                 all writes: the default beside flush.messages=1
    python -m benchmarks.matrix --synced --brokers 3     only the replicated ones; --sync-delay 10 for a slower disk
    python -m benchmarks.matrix --seed 7 --cells 10      other cells, about eight minutes
    python -m benchmarks.matrix --tree ../previous       another source tree as a further target
    python -m benchmarks.matrix --kafka-heap 128         Kafka with a smaller heap as a further target
    python -m benchmarks.matrix --cores all --docs       one process for each core, beside one process and Kafka
    python -m benchmarks.matrix --targets odradek --only produce-lz4-10x3-c20 --rounds 1 --seconds 20
                                                         one cell without Kafka, long enough for a profiler

The targets are `odradek`, `pure` (Odradek with ODRADEK_NO_EXTENSIONS=1) and `kafka`. The brokers' process ids are
printed before each cell, and its figures after it. The result files are rewritten after every cell.
Without `--synced`, neither side syncs its logs.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from benchmarks.latency.end_to_end import LATENCY
from benchmarks.matrix import cores
from benchmarks.matrix.cells import FIXED, Cell, drawn, selected
from benchmarks.matrix.clusters import (
    CORES,
    KAFKA,
    ODRADEK,
    PURE,
    Target,
    Variant,
    available,
    targets_of,
    with_heap,
    with_syncs,
)
from benchmarks.matrix.measure import STEP_LIMIT_S, Matrix, Plan, limited
from benchmarks.matrix.report import cell_lines, summary, summary_lines, tables, targets_in
from benchmarks.method.raw_comparison import compare
from benchmarks.method.results import Row
from benchmarks.method.rounds import Comparison, Outcome, log
from benchmarks.method.targets import source_tree
from benchmarks.method.warm_up import QUICK, Limits
from odradek.log.files.handles import raise_descriptor_limit
from tests.support.paths import ROOT

VARIANTS = {each.name: each for each in (ODRADEK, PURE, KAFKA)}
QUICK_PLAN = Plan(seconds=0.1, rounds=1, jvm_s=0, jvm_each_s=0, spare_s=0)
MAX_DRAWN = 1000


@dataclass
class Result:
    """Everything measured so far."""

    failures: dict[str, str]
    rows: list[Row] = field(default_factory=list)
    latency: Outcome = field(default_factory=Outcome)
    extension: dict[str, bool] = field(default_factory=dict)
    """Whether each Odradek target had its compiled loops loaded."""

    def to_json(self) -> str:
        found = {name: summary(self.rows, name) for name in targets_in(self.rows) if name != KAFKA.name}
        return json.dumps({**asdict(self), "summary": {name: each and asdict(each) for name, each in found.items()}})

    def write(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(self.to_json())
        path.with_suffix(".md").write_text("\n".join(tables(self.rows)) + "\n", encoding="utf-8")


def positive(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a positive integer")
    return int(text)


def add_target_options(parser: argparse.ArgumentParser) -> None:
    """The options that `variants_of` reads."""
    parser.add_argument("--targets", default=",".join(VARIANTS), help="comma-separated (%(default)s)")
    parser.add_argument("--tree", type=source_tree, action="append", default=[], help="another source tree; repeatable")
    parser.add_argument("--kafka-setting", action="append", default=[], metavar="KEY=VALUE", help="repeatable")
    parser.add_argument(
        "--kafka-heap", type=positive, action="append", default=[], metavar="MB", help="another Kafka; repeatable"
    )


def variants_of(options: argparse.Namespace) -> list[Variant]:
    """Kafka comes last. Raises ValueError."""
    names = list(filter(None, options.targets.split(",")))
    if unknown := set(names) - set(VARIANTS):
        raise ValueError(f"no such target: {', '.join(sorted(unknown))}")
    variants = [each for each in (ODRADEK, PURE) if each.name in names]
    for tree in options.tree:
        taken = tree.name in (*VARIANTS, *(each.name for each in variants))
        variants.append(Variant(f"{tree.name}-{len(variants)}" if taken else tree.name, tree=tree))
    if not all("=" in each for each in options.kafka_setting):
        raise ValueError("--kafka-setting takes KEY=VALUE")
    if KAFKA.name in names:
        settings = dict(each.split("=", 1) for each in options.kafka_setting)
        kafka = replace(KAFKA, settings={**KAFKA.settings, **settings})
        variants += [*(with_heap(kafka, heap_mb) for heap_mb in dict.fromkeys(options.kafka_heap)), kafka]
    elif options.kafka_heap:
        raise ValueError("--kafka-heap needs the target kafka")
    if not (variants := available(variants)):
        raise ValueError("there is no target to measure")
    return variants


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.matrix", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--only", default="", help="comma-separated: names of any cells, or parts of the names that --list shows")
    add("--synced", action="store_true", help="only the writes, synced: in Kafka by flush.messages=1")
    add("--sync-delay", type=positive, default=0, metavar="MS", help="with --synced: add this to every sync")
    add("--brokers", type=int, choices=(1, 3), help="only the cells whose cluster has this size")
    add("--seed", type=int, help="draw cells from this seed instead of the fixed ones")
    add("--cells", type=positive, help="how many cells to draw (10)")
    add("--list", action="store_true", help="print the names of the cells and exit")
    add_target_options(parser)
    add("--cores", choices=list(cores.CELLS), help="--processes auto in place of pure, on these cells of one machine")
    add("--docs", action="store_true", help="with --cores: write its tables into the manual")
    add("--seconds", type=float, help=f"the length of a window ({Plan.seconds:g})")
    add("--rounds", type=positive, help=f"for every target ({Plan.rounds}, and {Plan.pure_rounds} for pure)")
    add("--warm-up", type=float, help=f"Kafka's minimum shared warm-up in seconds ({Plan.jvm_s:g})")
    add("--settle", type=positive, help=f"seconds a cell may wait for Kafka's compilers ({Plan.settle_s:g})")
    add("--spare", type=float, help=f"seconds a cell for repeated rounds ({Plan.spare_s:g})")
    add("--limit", type=float, default=float("inf"), help="start no cell after this many seconds")
    add("--latency", action="store_true", help="also measure end-to-end latency on the warm single brokers")
    add("--quick", action="store_true", help="one short round without warm-up, to see that everything runs")
    add("--output", type=Path, default=ROOT / "build" / "bench" / "matrix.json", help="Markdown is written beside it")
    add("--json", action="store_true", help="one object on standard output, and the text on standard error")
    return parser


def _plan(options: argparse.Namespace) -> Plan:
    plan = QUICK_PLAN if options.quick else Plan()
    if any(each is not None and not 0 <= each < 86_400 for each in (options.seconds, options.warm_up, options.spare)):
        raise ValueError("--seconds, --warm-up and --spare take a number of seconds")
    if options.seconds:
        plan = replace(plan, seconds=options.seconds)
    if options.rounds:
        plan = replace(plan, rounds=options.rounds, pure_rounds=options.rounds)
    if options.warm_up is not None:
        plan = replace(plan, jvm_s=options.warm_up, jvm_each_s=min(Plan.jvm_each_s, options.warm_up))
        plan = replace(plan, settle_s=min(Plan.settle_s, 1.5 * options.warm_up))
    if options.settle:
        plan = replace(plan, settle_s=options.settle)
    return plan if options.spare is None else replace(plan, spare_s=options.spare)


def _cells(options: argparse.Namespace) -> list[Cell]:
    if options.cells and (options.seed is None or options.cells > MAX_DRAWN):
        raise ValueError(f"--cells needs --seed, and is at most {MAX_DRAWN}")
    if options.docs and (options.quick or options.synced or not options.cores):
        raise ValueError("--docs needs --cores, and cannot be combined with --quick or --synced")
    fixed = cores.CELLS.get(options.cores, FIXED)
    cells = selected(fixed if options.seed is None else drawn(options.seed, options.cells or 10), options.only)
    if options.sync_delay and not options.synced:
        raise ValueError("--sync-delay needs --synced")
    if not (cells := [cell for cell in cells if options.brokers in (None, cell.brokers)]):
        raise ValueError(f"no such cell has --brokers {options.brokers}")
    if options.synced and not (cells := [cell for cell in cells if cell.writes and cell.replicas == cell.brokers]):
        raise ValueError("--synced needs a cell that writes to all brokers of its cluster")
    if options.cores and any(cell.brokers > 1 for cell in cells):
        raise ValueError("--cores measures one machine, and so no cell with TLS or three replicas")
    return cells


def _latency(targets: Sequence[Target], plan: Plan) -> Outcome:
    limits = Limits(jvm_s=0, jvm_each_s=plan.jvm_each_s, extra_s=2, spare_s=4) if plan.jvm_each_s else QUICK
    comparison = Comparison(plan.rounds, limits)
    brokers = {each.name: each.brokers for each in targets if each.name != PURE.name and each.is_running}
    with limited(STEP_LIMIT_S + 10 * plan.rounds * plan.seconds):
        compare(comparison, LATENCY, brokers, plan.seconds)
    return comparison.outcome


def _run(cells: Sequence[Cell], variants: Sequence[Variant], plan: Plan, options: argparse.Namespace) -> Result:
    matrix, began = Matrix(plan, len(cells)), time.monotonic()
    result = Result(matrix.failures)
    out = sys.stderr if options.json else sys.stdout
    for count in sorted({cell.brokers for cell in cells}):
        own = [cell for cell in cells if cell.brokers == count]
        with targets_of(variants, count) as everything:
            targets = [each for each in everything if matrix.start(each)]
            for target in targets:
                matrix.warm(target, own)
            for cell in own:
                if (elapsed := time.monotonic() - began) > options.limit:
                    matrix.fail(cell.name, TimeoutError(f"not started within {options.limit:g} s"))
                    continue
                pids = ", ".join(f"{each.name} {' '.join(map(str, each.brokers.pids))}" for each in targets)
                print(f"{cell.name}  (at {elapsed:.0f} s; pids: {pids})", file=out, flush=True)
                if rows := matrix.measure(cell, targets):
                    print(*cell_lines(rows), sep="\n", file=out, flush=True)
                result.rows += rows
                result.extension |= {
                    each.name: each.has_extension() for each in targets if each.is_running and not each.is_jvm
                }
                result.write(options.output)
            if options.latency and count == 1:
                try:
                    result.latency = _latency(targets, plan)
                except RuntimeError as error:
                    matrix.fail("latency", error)
                result.failures.update(result.latency.failures)
    result.write(options.output)
    print(*summary_lines(result.rows), sep="\n", file=out)
    for name, is_loaded in result.extension.items():
        print(f"{name} ran {'compiled' if is_loaded else 'uncompiled'}", file=out)
    log(f"{time.monotonic() - began:.0f} s; the results are in {options.output} and the .md file beside it")
    return result


def main() -> None:
    """Run it from the command line."""
    parser = _parser()
    options = parser.parse_args()
    try:
        cells, plan = _cells(options), _plan(options)
        if options.list:
            print(*(cell.name for cell in cells), sep="\n")
            return
        variants = variants_of(options)
        if options.cores:
            variants = [CORES, *(each for each in variants if each is not PURE)]
        if options.synced:
            variants = [with_syncs(each, options.sync_delay) for each in variants]
    except ValueError as error:
        parser.error(str(error))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))  # so that the brokers are stopped
    raise_descriptor_limit(4096)
    result = _run(cells, variants, plan, options)
    if options.docs and not cores.publish(result.rows, sys.argv[1:]):
        sys.exit("nothing was published: no cell has figures from a quiet machine and a warm Kafka")
    if options.json:
        print(result.to_json(), flush=True)
    elif result.failures:
        sys.exit("\n".join(f"{name} failed: {text}" for name, text in result.failures.items()))
