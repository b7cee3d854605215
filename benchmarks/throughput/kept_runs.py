"""The cost of one more `odradek backup create --keep N`, when the backup already has that many runs.

    python -m benchmarks.throughput.kept_runs [--quick] [--json] [--rounds N] [--only TEXT]
        [--partitions N] [--keep N ...] [--tree ../previous]

Each partition gets one record before each run, so a run adds a file for each, and deletes the oldest run. The default
counts are those of an hourly backup after a day and after a week. Making those runs first takes some minutes. Each
figure is of the whole process, its start included.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.method.commands import add_tree_option, lone_broker, odradek, timed, trees_of
from benchmarks.method.rounds import Found, Workloads, limits_of, log, parser_of, report, run_rounds
from benchmarks.method.targets import ROOT, OdradekTarget

TOPIC = "orders"


class KeptRuns:
    """A topic, and a backup of it for each of the `counts` of runs."""

    def __init__(self, broker: OdradekTarget, directory: Path, partitions: int, counts: Sequence[int]) -> None:
        self._broker, self._directory, self._partitions, self._counts = broker, directory, partitions, counts
        broker.create_topic(TOPIC, partitions)
        growing = directory / "growing"
        for made in range(1, max(counts) + 1):
            self._add_run(growing, made, ROOT)
            if made in counts:
                log(f"{made} runs are made")
                shutil.copytree(growing, self._place(made), copy_function=os.link)  # no file is changed in place

    def workloads(self, tree: Path, _number: int) -> Workloads:
        """Return those of a source tree's command."""
        return {
            f"{self._partitions} partitions, {count} kept runs": partial(self._add_run, self._place(count), count, tree)
            for count in self._counts
        }

    def _place(self, count: int) -> Path:
        return self._directory / f"kept-{count}"

    def _add_run(self, place: Path, keep: int, tree: Path) -> Found:
        producer = Producer({"bootstrap.servers": self._broker.address, "enable.idempotence": True})
        for partition in range(self._partitions):
            producer.produce(TOPIC, bytes(100), partition=partition)
        producer.flush()
        command = odradek("backup", "create", str(place), "--keep", str(keep), "-b", self._broker.address)
        before = os.times()
        seconds, peak_mb = timed(command, self._broker.environment(), tree=tree)
        after = os.times()
        cpu_s = after.children_user + after.children_system - before.children_user - before.children_system
        return {"s": seconds, "CPU s": cpu_s, "MB of memory": peak_mb}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--partitions", type=int, help="of the topic (1000, or 10 with --quick)")
    parser.add_argument("--keep", type=int, nargs="+", help="the counts of runs (24 168, or 2 5 with --quick)")
    add_tree_option(parser)
    options = parser.parse_args()
    partitions, counts = (10, [2, 5]) if options.quick else (1000, [24, 168])
    with lone_broker() as (broker, directory):
        bench = KeptRuns(broker, directory, options.partitions or partitions, options.keep or counts)
        tools = {tool: partial(bench.workloads, tree) for tool, tree in trees_of(options).items()}
        outcome = run_rounds(tools, options.rounds or (1 if options.quick else 3), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
