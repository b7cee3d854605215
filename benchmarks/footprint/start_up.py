"""The time from starting a broker to its first response, and its memory when idle.

python -m benchmarks.footprint.start_up [--quick] [--json] [--targets odradek,kafka]
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack

from benchmarks.method.raw_comparison import KINDS, kinds_of
from benchmarks.method.rounds import Comparison, report
from benchmarks.method.warm_up import QUICK
from benchmarks.throughput.batches import _started


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="read the memory without waiting")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--targets", type=kinds_of, default=KINDS, help="comma-separated, of odradek, kafka")
    options = parser.parse_args()
    comparison = Comparison(1, QUICK)
    with ExitStack() as stack:
        _started(comparison, options.targets, 0 if options.quick else 1, stack)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
