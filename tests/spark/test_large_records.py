"""The jobs take large records within Spark's default heap."""

import json
import os
import subprocess
import sys

from confluent_kafka import Producer

import odradek
from tests.support.cluster import python_environment

SMALL, LARGE, LARGE_BYTES = 300, 2000, 250_000


def run_job(cluster, *arguments):
    command = [
        sys.executable,
        "-m",
        "odradek",
        "spark",
        *map(str, arguments),
        "-b",
        cluster.bootstrap_servers,
        "--json",
    ]
    environment = {**os.environ, **python_environment()}
    done = subprocess.run([*command, "--master", "local[4]"], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[:3000]
    return json.loads(done.stdout)


def test_large_records_are_archived_and_restored(tmp_path):
    """The small records come first, because Parquet's writer estimates from them when a page will be full."""
    with odradek.Cluster() as cluster:
        cluster.create_topic("scans")
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        for size in [10] * SMALL + [LARGE_BYTES] * LARGE:
            producer.produce("scans", os.urandom(size))
        assert producer.flush(120) == 0
        del producer
        (partition,) = run_job(cluster, "archive", tmp_path, "--topics", "scans")["partitions"]
        assert partition["records"] == SMALL + LARGE
        cluster.delete_topic("scans")
        assert run_job(cluster, "restore", tmp_path) == {"records": SMALL + LARGE, "mismatches": []}
