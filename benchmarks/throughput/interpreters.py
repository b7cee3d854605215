"""Small requests on several Pythons and builds of Odradek, in one run.

    python -m benchmarks.throughput.interpreters [--quick] [--json] [--rounds N] [--only TEXT]
                                      [--python PROGRAM]... [--tree DIR]...

Each PROGRAM needs the broker's dependencies; without one it is the Python of this command. A free-threaded one is also
measured with two network threads. Each DIR is another copy of the source, such as one compiled with mypyc, and runs on
this command's Python. So does the client, which shares the cores with the broker.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benchmarks.method.clusters import comparable_cluster
from benchmarks.method.raw_comparison import compare
from benchmarks.method.raw_topic import Brokers
from benchmarks.method.rounds import Comparison, limits_of, parser_of, report
from benchmarks.method.targets import BROKER_SETTINGS, ROOT, start_zookeeper
from benchmarks.throughput.small_requests import WORKLOADS

ROUNDS, SECONDS = 21, 0.25
"""Many short rounds: the differences are smaller than a shared machine's drift within seconds."""
MEASURED = (
    "classic produce, 1 connection",
    "modern produce, 100 connections, 20 partitions",
    "modern offset commits, 8 groups",
    "modern produce, 100 tailing consumers",
)


class Build(NamedTuple):
    name: str
    python: str
    tree: Path
    network_threads: int = 1


def version_of(python: str) -> str:
    """With a `t` at its end for a free-threaded build."""
    program = "import platform, sys; print(platform.python_version() + sys.abiflags)"
    return subprocess.check_output([python, "-c", program], text=True).strip()


def builds(pythons: Sequence[str], trees: Sequence[Path]) -> Iterator[Build]:
    for python in pythons:
        version = version_of(python)
        yield Build(version, python, ROOT)
        if version.endswith("t"):
            yield Build(f"{version}, 2 threads", python, ROOT, 2)
    for tree in trees:
        yield Build(tree.name, sys.executable, tree.resolve())


def start(build: Build, directory: Path, zookeeper: str, stack: ExitStack) -> Brokers:
    settings = {**BROKER_SETTINGS, "num.network.threads": str(build.network_threads)}
    cluster = comparable_cluster(["odradek"], directory, zookeeper, settings)
    (broker,) = cluster.brokers
    broker.python, broker.tree = build.python, build.tree
    stack.callback(cluster.kill)
    cluster.start()
    assert broker.process is not None
    return Brokers(cluster.bootstrap, [broker.process.pid], [broker.data])


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__)
    parser.add_argument("--python", action="append", help="an interpreter for the broker; may be repeated")
    parser.add_argument("--tree", action="append", type=Path, default=[], help="another copy; may be repeated")
    options = parser.parse_args()
    comparison = Comparison(options.rounds or (1 if options.quick else ROUNDS), limits_of(options))
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-interpreters-")))
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        targets = {
            build.name: start(build, directory / str(number), f"{zookeeper.connect}/{number}", stack)
            for number, build in enumerate(builds(options.python or [sys.executable], options.tree))
        }
        for workload in WORKLOADS:
            if workload.name in MEASURED and options.only in workload.name:
                compare(comparison, workload, targets, SECONDS)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
