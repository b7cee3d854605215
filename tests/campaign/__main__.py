"""`python -m tests.campaign --minutes M --seed S`: runs one after the other, each with the next seed.

Ends with 1 at the first run in which something is wrong; its directory stays. `--profile production` is one run on a
production-sized cluster instead, and `--profile tiered` one with tiered storage. See docs/development/campaign.md.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.campaign import isolation, java_client
from tests.campaign.production import run as production
from tests.campaign.run import left_out, run
from tests.campaign.tiered import run as tiered
from tests.support.cluster import CLOCK


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.campaign", description=str(__doc__).splitlines()[0])
    parser.add_argument("--profile", choices=("default", "production", "tiered"), default="default")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--run-seconds", type=float, default=180, help="faults of one run")
    parser.add_argument("--brokers", type=int, help="so many of Odradek's in every run, instead of what the seed draws")
    sized = parser.add_argument_group("production profile")
    sized.add_argument("--topics", type=int, default=2000, help="number of topics (default: %(default)s)")
    sized.add_argument("--groups", type=int, default=200, help="number of consumer groups (default: %(default)s)")
    sized.add_argument("--rate", type=int, default=100, help="records per second (default: %(default)s)")
    sized.add_argument("--limit-seconds", type=int, default=120, help="time allowed to recover (default: %(default)s)")
    options = parser.parse_args()
    if options.profile == "production":
        if options.topics < 50 or not 1 <= options.groups <= options.topics or options.rate < 1:
            parser.error("--topics must be at least 50, --groups between 1 and --topics, and --rate at least 1")
        return production.main(options)
    if options.profile == "tiered":
        return tiered.main(options.minutes, options.seed)
    java_client.missing()  # Fetches Kafka's jars if need be; inside there is no network to fetch them by.
    isolation.enter("tests.campaign")
    for line in left_out():
        print(line, flush=True)
    until = CLOCK.monotonic_ms() + options.minutes * 60_000
    seed, transfers, commits = options.seed, 0, 0
    records: Counter[str] = Counter()
    faults: Counter[str] = Counter()
    orders: Counter[str] = Counter()
    shares: Counter[str] = Counter()
    while True:
        directory = Path(tempfile.mkdtemp(prefix="odradek-campaign-"))
        seconds = min(options.run_seconds, max(10, (until - CLOCK.monotonic_ms()) / 1000))
        try:
            result = run(directory, seed, seconds, ["odradek"] * options.brokers if options.brokers else None)
        except BaseException:
            print(f"seed {seed}, logs: {directory}", file=sys.stderr)
            raise
        print(result, flush=True)
        if result.problems:
            print("\n".join(result.problems[:20]), f"\nlogs: {directory}", sep="\n", file=sys.stderr)
            return 1
        shutil.rmtree(directory)
        seed, transfers, commits = seed + 1, transfers + result.transfers, commits + result.commits
        records.update(result.acknowledged)
        faults.update(result.faults)
        orders.update(result.orders)
        shares.update(result.shares)
        if CLOCK.monotonic_ms() >= until:
            break
    print(
        f"{seed - options.seed} runs, {records.total()} records {dict(records)}, {transfers} transfers, "
        f"{commits} commits, share group {dict(shares)}, "
        f"{faults.total()} faults {dict(faults)}, {orders.total()} orders {dict(orders)}"
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
