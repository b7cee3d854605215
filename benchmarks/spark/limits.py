"""What the limits of micro-batches cost, beside Spark's own connector and release 0.13.0, on one broker.

CPU time is that of the whole machine, so it includes the broker's. The first run also compiles the loops of 0.13.0.

    python -m benchmarks.spark.limits [--quick] [--only archive | queries]
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from benchmarks.spark import limit_queries
from benchmarks.spark.limit_queries import BACKLOG, IDLE, WRITTEN, machine_cpu_seconds, produce
from benchmarks.spark.method import CONNECTOR, OURS, markdown, one_broker
from odradek.dev.ports import free_ports
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.jobs.target_topics import ensure_topics
from tests.reference.kafka import cache_folder
from tests.spark import connector
from tests.support.fetched import fetched_once
from tests.support.paths import ROOT
from tests.support.releases import JOURNAL_RELEASE, source_of

TODAY, EARLIER = "`odradek`", "0.13.0"
RECORDS, RECORD_BYTES = 150_000, 2000
Figures = dict[str, dict[str, str]]
"""By row and by column."""


def earlier_tree() -> Path:
    tree = cache_folder().absolute() / f"release-{JOURNAL_RELEASE}"

    def build() -> None:
        say(f"compiling the loops of {EARLIER}, which can take minutes")
        subprocess.run([sys.executable, "hatch_build.py"], cwd=source_of(JOURNAL_RELEASE, tree), check=True)

    return fetched_once(tree, build)


def run_in(tree: Path, *arguments: str) -> str:
    """Run Python with the code of a tree, and return the last line of its output."""
    environment = {**os.environ, "PYTHONPATH": str(tree), "PYSPARK_PYTHON": sys.executable}
    return subprocess.check_output([sys.executable, *arguments], cwd=tree, env=environment, text=True).splitlines()[-1]


def archives(trees: Mapping[str, Path], bootstrap: str, folder: Path, rounds: int) -> dict[str, str]:
    """The median CPU time of each tree's `archive`. They take turns."""
    seconds: dict[str, list[float]] = {name: [] for name in trees}
    for _ in range(rounds):
        for name, tree in trees.items():
            before, path = machine_cpu_seconds(), tempfile.mkdtemp(dir=folder)
            run_in(tree, "-m", "odradek", "spark", "archive", path, "--topics", BACKLOG, "-b", bootstrap)
            seconds[name].append(machine_cpu_seconds() - before)
            say(f"`archive`, {name}: {seconds[name][-1]:.1f} s")
    return {name: f"{statistics.median(each):.1f} s" for name, each in seconds.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="a hundredth of the records and one round, as a check")
    parser.add_argument("--rounds", type=int, default=3, help="measured runs of each workload (3)")
    parser.add_argument("--only", choices=("archive", "queries"), help="measure only the job, or only the queries")
    options = parser.parse_args()
    scale, rounds = (0.01, 1) if options.quick else (1, options.rounds)
    trees, (port,) = {TODAY: ROOT, EARLIER: earlier_tree()}, free_ports(1)
    figures: Figures = {}
    with one_broker({"odradek.http.port": str(port)}) as (bootstrap, folder):
        say("filling the topic")
        ensure_topics({"kafka.bootstrap.servers": bootstrap}, {BACKLOG: 6, IDLE: 50, WRITTEN: 4}, {})
        produce(bootstrap, BACKLOG, 6, round(RECORDS * scale), RECORD_BYTES)
        if options.only != "queries":
            figures["`archive` of 300 MB: CPU time"] = archives(trees, bootstrap, folder, rounds)
        for name, tree in trees.items() if options.only != "archive" else ():
            setup = limit_queries.Setup(
                bootstrap,
                f"http://127.0.0.1:{port}/metrics",
                tempfile.mkdtemp(dir=folder),
                ",".join(map(str, connector.jars())),
                {"Connector": CONNECTOR, name: OURS} if name == TODAY else {name: OURS},
                name == TODAY,
                scale,
                rounds,
            )
            for row, column, figure in json.loads(run_in(tree, limit_queries.__file__, json.dumps(setup))):
                figures.setdefault(row, {})[column] = figure
    columns = ("Connector", EARLIER, TODAY)
    rows = [{"Workload": row} | {each: found.get(each, "-") for each in columns} for row, found in figures.items()]
    print(markdown(rows))


if __name__ == "__main__":
    main()
