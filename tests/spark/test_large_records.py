"""The jobs take large records within Spark's default heap."""

import json
import os
import subprocess
import sys

import pytest
from confluent_kafka import Producer
from deltalake import DeltaTable

import odradek
from tests.spark.table_driver import jar_environment
from tests.spark.test_byte_limit import mixed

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
    done = subprocess.run([*command, "--master", "local[4]"], env=jar_environment(), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[:3000]
    return json.loads(done.stdout)


def produce(cluster, topic, values):
    settings = {"message.max.bytes": 2**21, "queue.buffering.max.messages": 10**6}
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, **settings})
    for value in values:
        producer.produce(topic, value)
    assert producer.flush(120) == 0


@pytest.mark.timeout(900)
@pytest.mark.parametrize(("count", "size", "is_json"), [(2400, 250_000, False), (600, 1_000_000, True)])
def test_large_records_are_kept_in_a_table(tmp_path, count, size, is_json):
    schema, path = tmp_path / "schema.json", tmp_path / "table"
    schema.write_text('{"type": "object", "properties": {"scan": {"type": "string"}}}')
    with odradek.Cluster() as cluster:
        cluster.create_topic("scans")
        sizes = [10] * SMALL + [size] * count
        produce(cluster, "scans", (json.dumps({"scan": os.urandom(each // 2).hex()}) for each in sizes))
        options = ["--format", "delta", "--topics", "scans", *["--json-schema", schema] * is_json]
        assert run_job(cluster, "table", path, *options)["records"] == len(sizes)
    offsets = DeltaTable(path).to_pyarrow_table(columns=["_kafka_offset"], engine="datafusion")["_kafka_offset"]
    assert sorted(offsets.to_pylist()) == list(range(len(sizes)))


@pytest.mark.timeout(900)
def test_rare_large_records_are_kept_in_a_table(tmp_path):
    """One record in a hundred is large, and a run of large ones lies among small ones. Each has half of the heap."""
    run = [200] * 61_234 + [LARGE_BYTES] * LARGE + [200] * 38_766
    topics = {"mixed": mixed(0, 50_000, 0.01, 1_000_000), "run": run}
    with odradek.Cluster() as cluster:
        for topic, sizes in topics.items():
            cluster.create_topic(topic)
            produce(cluster, topic, map(os.urandom, sizes))
        result = run_job(cluster, "table", tmp_path, "--format", "delta", "--topics", "mixed,run", "--no-compact")
    assert result["records"] == sum(map(len, topics.values()))
    assert result["batches"] < 25


def test_large_records_are_archived_and_restored(tmp_path):
    """The small records come first, because Parquet's writer estimates from them when a page will be full."""
    with odradek.Cluster() as cluster:
        cluster.create_topic("scans")
        produce(cluster, "scans", map(os.urandom, [10] * SMALL + [LARGE_BYTES] * LARGE))
        result = run_job(cluster, "archive", tmp_path, "--topics", "scans")
        assert (result["batches"], result["partitions"][0]["records"]) == (1, SMALL + LARGE)
        cluster.delete_topic("scans")
        assert run_job(cluster, "restore", tmp_path) == {"records": SMALL + LARGE, "mismatches": []}
