"""Runs many scenarios: python -m tests.spark.differential --count 300. Exits with 1 at an undocumented difference."""

import argparse
import contextlib
import signal
import sys
import tempfile
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from odradek.dev.ports import free_ports
from tests.spark import connector
from tests.spark.conftest import local_session
from tests.spark.differential.comparison import Result, compare
from tests.support.cluster import CLOCK, features_for, running_cluster
from tests.support.zookeeper_servers import zookeeper_server


def compare_or_report(spark, cluster, seed):
    try:
        return compare(spark, cluster, seed)
    except Exception:
        return Result(seed, None, 0, 0, traceback.format_exc())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="*", type=int, help="run only these")
    parser.add_argument("--first", type=int, default=1000, help="the first seed (1000)")
    parser.add_argument("--count", type=int, default=300, help="scenarios (300)")
    parser.add_argument("--parallel", type=int, default=4, help="scenarios at a time (4)")
    parser.add_argument("--broker", choices=["odradek", "kafka"], default="odradek")
    parser.add_argument("--verbose", action="store_true", help="also show the documented differences")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    connector.jars()
    results = []
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        zookeeper = zookeeper_server("embedded", directory / "zookeeper", free_ports(1)[0])
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(
            running_cluster([options.broker], directory / "c", f"{zookeeper.connect}/c", features_for([options.broker]))
        )
        spark = stack.enter_context(local_session(directory, tasks=2 * options.parallel))
        spark.sparkContext.setLogLevel("OFF")
        pool = ThreadPoolExecutor(options.parallel)
        stack.callback(pool.shutdown, cancel_futures=True)
        seeds = options.seeds or range(options.first, options.first + options.count)
        for result in pool.map(lambda seed: compare_or_report(spark, cluster, seed), seeds):
            results.append(result)
            print(f"seed {result.seed}: {result.verdict or 'UNDOCUMENTED'}", flush=True)
            if result.report and (options.verbose or not result.verdict):
                print(result.report)
    for verdict, count in Counter(result.verdict or "UNDOCUMENTED" for result in results).most_common():
        print(f"{count:5} {verdict}")
    print(f"{sum(each.rows for each in results)} rows; {sum(each.errors for each in results)} steps failed with both")
    sys.exit(0 if all(result.verdict for result in results) else 1)


if __name__ == "__main__":
    main()
