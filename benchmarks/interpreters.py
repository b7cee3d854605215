"""One broker on several Pythons, with one network thread and with two: what a free-threaded build is worth.

    python -m benchmarks.interpreters [--quick] [--json] [--rounds N] [--python PROGRAM]...

Each PROGRAM needs the broker's dependencies; without one it is the Python of this command. A hundred connections send
one record a request, each to a partition of its own, so that threads share as little as they can. The client
always runs on this command's Python, and shares the cores with the broker.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from contextlib import ExitStack
from functools import partial
from itertools import product
from pathlib import Path

from benchmarks.connections import BUSY, ROUNDS, SECONDS, busy
from benchmarks.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.targets import OdradekTarget, resident_mb, start_zookeeper

NETWORK_THREADS = (1, 2)


def version_of(python: str) -> str:
    """With a `t` at its end for a free-threaded build."""
    program = "import platform, sys; print(platform.python_version() + sys.abiflags)"
    return subprocess.check_output([python, "-c", program], text=True).strip()


def workloads(targets: dict[int, OdradekTarget], seconds: float, number: int) -> Workloads:
    def measure(target: OdradekTarget) -> Found:
        return busy(target, f"busy-{number}", BUSY, seconds, partitions=BUSY) | {"MB": resident_mb(target.pid)}

    return {f"num.network.threads={threads}": partial(measure, target) for threads, target in targets.items()}


def main() -> None:
    """Run it from the command line."""
    parser = parser_of(__doc__)
    parser.add_argument("--python", action="append", help="an interpreter for the broker; may be repeated")
    options = parser.parse_args()
    rounds, seconds = (1, 0.5) if options.quick else (ROUNDS, SECONDS)
    targets: dict[str, dict[int, OdradekTarget]] = {}
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="odradek-interpreters-")))
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        for number, (python, threads) in enumerate(product(options.python or [sys.executable], NETWORK_THREADS)):
            settings = {"num.network.threads": str(threads)}
            target = OdradekTarget(directory / str(number), f"{zookeeper.connect}/{number}", settings)
            target.python = python
            stack.callback(target.stop)
            target.start()
            targets.setdefault(version_of(python), {})[threads] = target
        made = {version: partial(workloads, each, seconds) for version, each in targets.items()}
        outcome = run_rounds(made, options.rounds or rounds, options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
