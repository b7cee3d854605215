"""Kills the driver of `odradek spark table --every` with SIGKILL, then compares the table with what was produced.

python -m tests.spark.table_kills [--rounds 3] [--format delta] [--store s3] [--mode upsert] [--spark 4.0] [--seed 1]

Without options it runs both formats, on local disk and S3, with and without --upsert. Kills take turns: right after the
table has a new commit, which Iceberg has only staged then, and at a random moment of a batch.
"""

import argparse
import contextlib
import itertools
import json
import os
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

from pyarrow.fs import FileSelector, LocalFileSystem

from odradek.dev.ports import free_ports
from odradek.timer.polling import wait_until
from tests.spark.s3 import BUCKET, s3_server
from tests.spark.table_driver import SPARK_ARGUMENTS, jar_environment
from tests.spark.tables import RELEASES, Record, committed_records, read_table, send
from tests.spark.topics import make_topic
from tests.support.cluster import CLOCK, KAFKA4, running_cluster
from tests.support.zookeeper_servers import zookeeper_server

PARTITIONS, KEYS, BATCH_RECORDS = 2, 50, 200
PATIENCE_MS = 400_000


class Scenario:
    """One topic and its table."""

    def __init__(self, cluster, directory, kind, mode, s3, release, seed):
        self.cluster, self.kind, self.mode, self.s3 = cluster, kind, mode, s3
        self.topic, self.dead = make_topic(cluster, PARTITIONS), make_topic(cluster, 1)
        self.root = f"{BUCKET if s3 else directory}/{self.topic}"
        self.path = f"s3a://{self.root}" if s3 else self.root
        self.files = s3.file_system() if s3 else LocalFileSystem()
        self.log = directory / f"{self.topic}.log"
        self.chance = random.Random(seed)
        self.sent = []
        schema = directory / "schema.json"
        schema.write_text(json.dumps({"type": "object", "properties": {"n": {"type": "integer"}}}))
        self.command = [sys.executable, "-m", "odradek", "spark", "table", self.path, "--format", kind]
        self.command += ["--topics", self.topic, "-b", cluster.bootstrap, "--json-schema", str(schema)]
        self.command += ["--dead-letter-topic", self.dead, *SPARK_ARGUMENTS, *["--upsert"] * (mode == "upsert")]
        self.environment = {**jar_environment(release or RELEASES[kind]), **(s3.environment() if s3 else {})}
        self.environment["SPARK_LOCAL_DIRS"] = str(directory)

    def produce(self):
        """Values, tombstones and invalid records."""
        records = []
        for n in range(len(self.sent), len(self.sent) + BATCH_RECORDS):
            key = self.chance.randrange(KEYS)
            (value,) = self.chance.choices([b'{"n": %d}' % n, None, b"invalid %d" % n], [16, 3, 1])
            records.append(Record(b"%d" % key, value, key % PARTITIONS))
        send(self.cluster, self.topic, records)
        self.sent += records

    def count(self, directory, suffix=""):
        found = self.files.get_file_info(FileSelector(f"{self.root}/{directory}", allow_not_found=True))
        return sum(each.base_name.endswith(suffix) and each.base_name.lstrip("v")[0].isdigit() for each in found)

    def commits(self):
        if self.kind == "delta":
            return self.count("_delta_log", ".json")
        found = self.files.get_file_info(FileSelector(f"{self.root}/metadata"))
        versions = {
            int(name[1]): each for each in found if (name := re.fullmatch(r"v(\d+)\.metadata\.json", each.base_name))
        }
        with self.files.open_input_stream(versions[max(versions)].path) as stream:
            return len(json.loads(stream.read())["snapshots"])

    def batches(self):
        """The number of batches that all drivers have reported."""
        return len(re.findall(r"batch \d+: ", self.log.read_text(errors="replace"))) if self.log.exists() else 0

    @contextlib.contextmanager
    def running(self, *arguments):
        with self.log.open("ab") as log:
            options = {"env": self.environment, "stdout": log, "stderr": log, "start_new_session": True}
            with subprocess.Popen([*self.command, *arguments], **options) as job:
                try:
                    yield job
                finally:
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(job.pid, signal.SIGKILL)

    def wait(self, job, condition):
        is_over = wait_until(lambda: job.poll() is not None or condition(), CLOCK, PATIENCE_MS, 25)
        assert is_over, self.log.read_text()[-6000:]
        assert job.poll() is None, self.log.read_text()[-6000:]

    def kill(self, number):
        """Let a driver complete one batch, and kill it in the next. Returns the state that it was killed in."""
        completed = self.batches()
        self.produce()
        with self.running("--every", "100 milliseconds") as job:
            self.wait(job, lambda: self.batches() > completed)
            commits, completed = self.commits(), self.batches()
            self.produce()
            if number % 2:
                time.sleep(self.chance.uniform(0, 4))
            else:
                self.wait(job, lambda: self.commits() > commits)
        if self.batches() > completed:
            return "between batches"
        return "after the table's commit" if self.commits() > commits else "before the table's commit"

    def check(self):
        """Catch up, and return the numbers of rows and dead letters."""
        self.produce()
        with self.running() as job:
            assert job.wait(PATIENCE_MS / 1000) == 0, self.log.read_text()[-6000:]
        invalid = [each.value for each in self.sent if (each.value or b"").startswith(b"invalid")]
        valid = [
            (each.key, each.value and json.loads(each.value)["n"]) for each in self.sent if each.value not in invalid
        ]
        expected = [pair for pair in dict(valid).items() if pair[1] is not None] if self.mode == "upsert" else valid
        rows = read_table(self.kind, self.path, self.s3).to_pylist()
        assert Counter((row["_kafka_key"], row["n"]) for row in rows) == Counter(expected)
        assert Counter(each.value() for each in committed_records(self.cluster, self.dead)) == Counter(invalid)
        return len(rows), len(invalid)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="kills for each table (3)")
    parser.add_argument("--format", nargs="+", choices=RELEASES, default=list(RELEASES))
    parser.add_argument("--store", nargs="+", choices=["local", "s3"], default=["local", "s3"])
    parser.add_argument("--mode", nargs="+", choices=["append", "upsert"], default=["append", "upsert"])
    parser.add_argument("--spark", help="minor version of Spark (4.2 for Delta Lake, 4.1 for Iceberg)")
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the child processes are stopped
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        zookeeper = zookeeper_server("embedded", directory / "zookeeper", free_ports(1)[0])
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(CLOCK)
        cluster = stack.enter_context(
            running_cluster(["odradek"] * 3, directory / "c", f"{zookeeper.connect}/tables", KAFKA4)
        )
        s3 = stack.enter_context(s3_server()) if "s3" in options.store else None
        for kind, store, mode in itertools.product(options.format, options.store, options.mode):
            scenario = Scenario(
                cluster, directory, kind, mode, s3 if store == "s3" else None, options.spark, options.seed
            )
            kills = Counter(scenario.kill(number) for number in range(options.rounds))
            rows, letters = scenario.check()
            print(
                f"{kind} {store} {mode}: {rows} rows, {letters} dead letters, as expected; kills: {dict(kills)}",
                flush=True,
            )


if __name__ == "__main__":
    main()
