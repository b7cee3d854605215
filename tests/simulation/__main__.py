"""Whole brokers by hand: `python -m tests.simulation SEED [COUNT]`, or `--minutes M` for as many as fit.

The same seed gives the same trace to the byte (`--trace`). A seed that fails is run again with fewer faults, as few as
still break the promise, and that run is printed as a story.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections import Counter
from dataclasses import replace

from tests.simulation.real import losses
from tests.simulation.real.ahead import HANDOVER
from tests.simulation.real.blackouts import POWER_CUT
from tests.simulation.real.churn import KINDS, RECREATION
from tests.simulation.real.faults import SINGLE
from tests.simulation.real.full_disks import FILL
from tests.simulation.real.hangs import HANG
from tests.simulation.real.run import ONE_BROKER, Plan, freeze_modules, run
from tests.simulation.real.shares import REPERTOIRE
from tests.simulation.real.shrink import shrink

SHARES_EVERY = 5
"""One seed in so many is run a second time, with share groups; another one with churn; a third with losses; a
fourth with hung disks; a fifth with clients that send ahead."""


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation")
    parser.add_argument("first", type=int)
    parser.add_argument("count", type=int, nargs="?", default=1)
    parser.add_argument("--brokers", type=int, default=3)
    parser.add_argument("--minutes", type=float, help="go on for this long instead of COUNT seeds")
    parser.add_argument("--trace", action="store_true", help="print what happened, failed or not")
    parser.add_argument("--keep-going", action="store_true", help="name a seed that fails, unshrunk, and go on")
    parser.add_argument(
        "--only",
        choices=sorted({*SINGLE, *REPERTOIRE.stories, *KINDS, *losses.KINDS, HANG, HANDOVER, FILL, POWER_CUT}),
        help="faults of this kind alone",
    )
    parser.add_argument("--seconds", type=float, help="simulated time under faults (default: 14, one broker 6)")
    scenario = parser.add_mutually_exclusive_group()
    scenario.add_argument("--plain", action="store_true", help="run no seed a second time")
    scenario.add_argument("--shares", action="store_true", help="run every seed with share groups, and only so")
    scenario.add_argument("--churn", action="store_true", help="run every seed with churn, and only so")
    scenario.add_argument("--losses", action="store_true", help="run every seed with lost data, and only so")
    scenario.add_argument("--hangs", action="store_true", help="run every seed with hung disks, and only so")
    scenario.add_argument("--ahead", action="store_true", help="run every seed with requests sent ahead, and only so")
    scenario.add_argument("--full", action="store_true", help="run every seed with disks that fill, and only so")
    scenario.add_argument("--power", action="store_true", help="run every seed with power cuts of all, and only so")
    options = parser.parse_args()
    if (options.shares or options.losses or options.hangs or options.ahead) and options.brokers < 3:
        parser.error("--shares, --losses, --hangs and --ahead need at least three brokers")
    if options.only in losses.KINDS and not options.losses:
        parser.error(f"--only '{options.only}' needs --losses")
    if options.only == HANG and not options.hangs:
        parser.error(f"--only {HANG} needs --hangs")
    if options.only == HANDOVER and not options.ahead:
        parser.error(f"--only {HANDOVER} needs --ahead")
    if options.only == FILL and not options.full:
        parser.error(f"--only {FILL} needs --full")
    if options.only == POWER_CUT and not options.power:
        parser.error(f"--only '{POWER_CUT}' needs --power")
    if options.churn and options.brokers == 2:
        parser.error("--churn needs one broker, or at least three")
    if options.only == RECREATION and not options.churn:
        parser.error(f"--only {RECREATION} needs --churn")
    plan = replace(ONE_BROKER if options.brokers == 1 else Plan(options.brokers), only=options.only)
    if options.seconds is not None:
        plan = replace(plan, duration_ms=round(options.seconds * 1000))
    end = None if options.minutes is None else time.monotonic() + 60 * options.minutes
    seed, status = options.first, 0
    while time.monotonic() < end if end is not None else seed < options.first + options.count:
        for each in _plans(seed, plan, options):
            if not _passes(seed, each, options):
                status = 1
                if not options.keep_going:
                    return status
        seed += 1
    return status


def _plans(seed: int, plan: Plan, options: argparse.Namespace) -> list[Plan]:
    shares, churn = replace(plan, has_shares=True), replace(plan, has_churn=True)
    lossy, hung = replace(plan, has_losses=True), replace(plan, has_hangs=True)
    ahead = replace(plan, sends_ahead=True)
    if options.power:
        return [replace(plan, has_blackouts=True)]
    if options.full:
        return [replace(plan, has_full_disks=True)]
    if options.hangs or options.ahead:
        return [hung if options.hangs else ahead]
    if options.shares or options.churn or options.losses:
        return [shares if options.shares else churn if options.churn else lossy]
    if options.plain or options.brokers < 3:
        return [plan]
    return [plan, (ahead, churn, lossy, hung, shares)[seed % SHARES_EVERY]]


def _passes(seed: int, plan: Plan, options: argparse.Namespace) -> bool:
    outcome = run(seed, plan)
    name = f"seed {seed}{' (--shares)' if plan.has_shares else ''}{' (--churn)' if plan.has_churn else ''}"
    name += " (--losses)" if plan.has_losses else " (--hangs)" if plan.has_hangs else ""
    name += " (--ahead)" if plan.sends_ahead else " (--full)" if plan.has_full_disks else ""
    name += " (--power)" if plan.has_blackouts else ""
    if options.trace:
        print("\n".join(outcome.trace))
    if outcome.problem is not None and options.keep_going:
        print(f"{name} fails: {outcome.problem}")
    elif outcome.problem is not None:
        print(f"{name} fails: {outcome.problem}; is there less of it that fails?", flush=True)
        outcome = shrink(seed, plan, outcome)
        print(f"{name} fails with {len(outcome.faults)} faults: {outcome.problem}")
        print("\n".join(outcome.trace))
        return False
    counts = outcome.shares + outcome.churn + outcome.losses + outcome.hangs + outcome.ahead + outcome.full_disks
    counts += outcome.blackouts + Counter(replayed=outcome.replayed.total())
    more = "".join(f", {what}: {count}" for what, count in sorted(counts.items()))
    print(
        f"{name}: {outcome.acked} records acknowledged, {outcome.committed} transactions committed, "
        f"{len(outcome.faults)} faults{more}",
        flush=True,
    )
    return outcome.problem is None


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":  # the order of sets is part of a run
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.simulation", *sys.argv[1:]])
    freeze_modules()
    raise SystemExit(main())
