"""Tiered storage on whole brokers: `python -m tests.simulation.tiered SEED [COUNT] [--recoveries]`."""

from __future__ import annotations

import argparse
import os
import sys
import traceback
from collections import Counter

from tests.simulation.invariants import InvariantBroken
from tests.simulation.real.run import freeze_modules
from tests.simulation.tiered.recoveries import Recovery
from tests.simulation.tiered.run import Run, import_tiering, run


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.tiered")
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("--trace", action="store_true", help="print what happened")
    parser.add_argument("--recoveries", action="store_true", help="take ZooKeeper, files and manifests back in time")
    options = parser.parse_args()
    counts: Counter[str] = Counter()
    failed = 0
    for seed in range(options.first, options.first + options.count):
        outcome = run(seed, Recovery if options.recoveries else Run)
        counts += outcome.counts
        if options.trace:
            print("\n".join(outcome.trace))
        if outcome.error is not None:
            failed += 1
            is_violation = isinstance(outcome.error, InvariantBroken)
            problem = outcome.error if is_violation else "".join(traceback.format_exception(outcome.error))
            print(f"seed {seed} fails: {problem}", flush=True)
        if (seed - options.first) % 50 == 49:
            print(f"up to seed {seed}: {failed} failed", file=sys.stderr, flush=True)
    totals = "".join(f", {what}: {count}" for what, count in sorted(counts.items()))
    print(f"{options.count - failed} of {options.count} seeds pass{totals}")
    return 1 if failed else 0


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets is part of a run
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.simulation.tiered", *sys.argv[1:]])
    import_tiering()
    freeze_modules()
    raise SystemExit(main())
