"""Runs generated histories of `odradek spark table` and compares each with the model.

python -m tests.spark.histories [--first 0] [--count 200] [--seeds SEED...] [--format delta] [--keep DIRECTORY]

Even seeds use Delta Lake and odd seeds Iceberg. Every second dozen has change data.
The exit status is 1 if any history differs from the model.
"""

import argparse
import contextlib
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from odradek.dev.ports import free_ports
from tests.spark.histories.changes import ChangeHistory, change_history, play_changes
from tests.spark.histories.generate import history
from tests.spark.histories.jobs import Jobs
from tests.spark.histories.run import play
from tests.spark.tables import RELEASES
from tests.support.cluster import CLOCK, KAFKA4, running_cluster
from tests.support.schema_registries import lenient_registry
from tests.support.zookeeper_servers import zookeeper_server


def _check(each, cluster, url, jobs, directory):
    started, is_right = time.monotonic(), True
    directory.mkdir()
    try:
        if isinstance(each, ChangeHistory):
            counts = play_changes(each, cluster, jobs, directory)
        else:
            counts = play(each, cluster, url, jobs, directory)
        outcome = "{} rows, {} dead letters".format(*counts)
    except Exception:
        outcome, is_right = f"FAILED\n{traceback.format_exc()}", False
    runs = ", ".join(
        f"{r.checkpoint}/{'kill' if r.is_kill else 'crash' if r.crash else 'run'} {r.crash or r.slip or ''}".strip()
        for r in each.rounds
    )
    mode = "upsert" if each.upsert else "append"
    seconds = time.monotonic() - started
    print(f"seed {each.seed} {each.table} {each.format} {mode} ({runs}) {seconds:.0f} s: {outcome}", flush=True)
    return is_right


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=0, help="the first seed (0)")
    parser.add_argument("--count", type=int, default=200, help="the number of seeds (200)")
    parser.add_argument("--seeds", type=int, nargs="+", help="these seeds instead of a range")
    parser.add_argument("--format", nargs="+", choices=RELEASES, default=list(RELEASES), help="skip the other's seeds")
    parser.add_argument("--keep", type=Path, help="a new directory in which tables and logs are kept")
    options = parser.parse_args()
    seeds = options.seeds or range(options.first, options.first + options.count)
    histories = [(change_history if seed // 12 % 2 else history)(seed) for seed in seeds]
    histories = [each for each in histories if each.table in options.format]
    if not histories:
        parser.error("no seed is in the range")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the child processes are stopped
    failed = []
    with contextlib.ExitStack() as stack:
        directory = options.keep or Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        directory = directory.resolve()
        directory.mkdir(parents=True, exist_ok=options.keep is None)
        zookeeper = zookeeper_server("embedded", directory / "zookeeper", free_ports(1)[0])
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        address = f"{zookeeper.connect}/histories"
        cluster = stack.enter_context(running_cluster(["odradek"] * 3, directory / "cluster", address, KAFKA4))
        url = stack.enter_context(lenient_registry(cluster, directory / "registry")).url
        for kind in options.format:
            (directory / kind).mkdir()
            chosen = [each for each in histories if each.table == kind]
            with Jobs(kind, directory / kind, len(chosen)) as jobs:
                failed += [
                    each.seed for each in chosen if not _check(each, cluster, url, jobs, directory / str(each.seed))
                ]
    print(
        f"{len(histories) - len(failed)} of {len(histories)} histories match the model",
        *(["; failed:", *failed] if failed else []),
    )
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
