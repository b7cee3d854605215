"""Packed tasks, micro-batches that the driver reads, and what a worker keeps between its tasks."""

import json
import subprocess
import sys

import pytest
from confluent_kafka import Producer

from benchmarks.method.targets import children
from odradek.spark_jobs.connector.kept_clients import MAX_AGE_MS, KeptClients
from odradek.spark_jobs.options.connection import ClientSettings, client_security_of
from tests.spark.topics import fill, in_order, make_topic, reader
from tests.support.cluster import CLOCK, ROOT

PACKED = {"odradek.records.per.task": "200"}
NEW_WORKER = """
import sys
from pyspark import TaskContext
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.reading.tasks import RangePartition, read_range

TaskContext._getOrCreate()
given = {"kafka.bootstrap.servers": sys.argv[1], "subscribe": sys.argv[2], "includeHeaders": "true"}
def read(partition, end):
    task = RangePartition(Range(sys.argv[2], partition, 0, end), None)
    return list(read_range(ReadOptions.parse(given, streaming=True), task))
small = read(0, 50)
read(1, 10000)
assert "pandas" not in sys.modules
import gc, pandas
assert small and read(0, 50) == small
assert not any(each is vars(pandas) for each in gc.get_objects())
"""


def test_a_new_worker_reads_without_pandas_and_freezes_its_imports(cluster):
    topic = make_topic(cluster, 2)
    fill(cluster, topic, 100, 2)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for _ in range(10_000):
        producer.produce(topic, b"v", partition=1)
    assert producer.flush(60) == 0
    subprocess.run([sys.executable, "-c", NEW_WORKER, cluster.bootstrap, topic], cwd=ROOT, check=True)


def test_a_client_is_kept_unless_it_is_old_in_use_or_has_failed(cluster):
    class Clock:
        ahead_ms = 0

        def __getattr__(self, name):
            return getattr(CLOCK, name)

        def monotonic_ms(self):
            return CLOCK.monotonic_ms() + self.ahead_ms

    clock, topic = Clock(), make_topic(cluster, 1)
    clients, access = KeptClients(clock), (ClientSettings(), cluster.bootstrap, "kept", client_security_of({}))
    with clients.borrowed(*access) as first:
        first.topic(topic)
        with clients.borrowed(*access) as other:
            assert other is not first
    with clients.borrowed(*access) as again:
        assert (again, again.known_topics()) == (first, {})
    clock.ahead_ms = MAX_AGE_MS
    with pytest.raises(KeyError), clients.borrowed(*access) as failed:
        raise KeyError
    with clients.borrowed(*access) as last:
        assert len({first, failed, last}) == 3
    clients.close()


def test_a_packed_batch_read_has_the_same_rows(spark, cluster):
    topic = make_topic(cluster)
    fill(cluster, topic, 300)
    packed = reader(spark, cluster, topic, **PACKED)
    assert packed.rdd.getNumPartitions() == 2
    assert in_order(packed.collect()) == in_order(reader(spark, cluster, topic).collect())


def test_a_small_micro_batch_needs_no_worker_and_reports_its_lag(spark, cluster, tmp_path):
    topic, rows, tasks, workers = make_topic(cluster), [], [], []
    jvm = spark._jvm.java.lang.ProcessHandle.current().pid()

    def handle(batch, _):
        before = set(children(jvm))
        for _ in range(3):
            assert not batch.isEmpty()
        rows.extend(batch.collect())
        workers.append(set(children(jvm)) - before)
        tasks.append(batch.rdd.getNumPartitions())

    options = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
    stream = spark.readStream.format("odradek").options(**options, **PACKED, includeHeaders="true").load()
    for first, count in ((0, 90), (90, 450), (540, 30)):
        fill(cluster, topic, count, first=first)
        query = stream.writeStream.foreachBatch(handle).option("checkpointLocation", str(tmp_path)).start()
        query.processAllAvailable()
        query.stop()
    assert (tasks, workers[0], workers[2]) == ([1, 3, 1], set(), set())
    assert in_order(rows) == in_order(reader(spark, cluster, topic, includeHeaders="true").collect())
    assert json.loads(query.lastProgress.sources[0].latestOffset) == {topic: dict.fromkeys("012", 190)}
