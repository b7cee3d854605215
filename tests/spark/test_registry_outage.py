"""Typed streams whose registry is killed and started again."""

import contextlib
import os
import sys
import threading
import time

import pyarrow as pa
import pytest
from pyspark.errors import PythonException

from odradek import Cluster
from odradek.dev.ports import free_ports
from odradek.schemas.framing import frame_head
from odradek.spark_jobs.schemas import from_schema_registry, to_schema_registry
from tests.support.registry import avro, running_registry


def replace_workers(spark):
    """Spark gives tasks to its idle workers in turn, and replaces one whose task fails."""

    def fail_if_used(batches):
        if "odradek.schemas.registry.client" in sys.modules:
            raise RuntimeError("this worker may have cached schemas")
        return (pa.record_batch({"pid": [os.getpid()]}) for _ in batches)

    fresh = []
    for _ in range(50):
        with contextlib.suppress(PythonException):
            fresh += spark.range(0, 1, 1, 1).mapInArrow(fail_if_used, "pid long").collect()
        if len(set(fresh)) < len(fresh):
            return
    pytest.fail("Spark did not replace its workers")


@pytest.mark.timeout(600)
def test_streams_outlive_a_restart(spark, tmp_path):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster())
        registry = stack.enter_context(running_registry(cluster.bootstrap_servers, tmp_path, port=free_ports(1)[0]))
        older, reader = (registry.register("t-value", avro("R", *fields)) for fields in ("n", "nm"))
        where, found = {"registry": registry.url, "subject": "t-value"}, {"in tasks": [], "on the driver": []}
        cluster.create_topic("t", partitions=1)
        options = {"kafka.bootstrap.servers": cluster.bootstrap_servers, "startingOffsets": "earliest"}
        records = spark.readStream.format("odradek").load(**options, subscribe="t")

        def start(frame, name, convert=lambda batch: batch):
            def keep(batch, _):
                found[name] += [row.n for row in convert(batch).select("value.n").collect()]

            query = frame.writeStream.foreachBatch(keep).trigger(processingTime="0.5 seconds").start()
            stack.callback(query.stop)
            query.processAllAvailable()
            return query

        def there_and_back(batch):
            return from_schema_registry(to_schema_registry(from_schema_registry(batch, **where), **where), **where)

        cluster.produce("t", frame_head(reader) + b"\2\0")
        in_tasks = start(from_schema_registry(records, **where, mode="null"), "in tasks")
        on_driver = start(records, "on the driver", there_and_back)
        replace_workers(spark)
        registry.kill()
        cluster.produce("t", frame_head(reader) + b"\4\0")
        in_tasks.processAllAvailable()
        assert found["in tasks"] == [1, 2]

        cluster.produce("t", frame_head(older) + b"\6")
        time.sleep(25)
        registry.start()
        for query in (in_tasks, on_driver):
            query.processAllAvailable()
    assert list(found.values()) == [[1, 2, 3]] * 2


@pytest.mark.timeout(300)
def test_a_query_stops_while_the_driver_waits(spark, tmp_path):
    with Cluster() as cluster, running_registry(cluster.bootstrap_servers, tmp_path) as registry:
        registry.register("t-value", avro("R", "n"))
        is_away = threading.Event()

        def decode(batch, _):
            from_schema_registry(batch, registry.url, subject="t-value")
            registry.kill()
            is_away.set()
            from_schema_registry(batch, registry.url, subject="t-value", outage_timeout_ms=30_000)

        records = spark.readStream.format("rate").load().selectExpr("binary(string(value)) AS value")
        query = records.writeStream.foreachBatch(decode).start()
        try:
            assert is_away.wait(120)
            time.sleep(3)
            assert query.isActive
        finally:
            query.stop()
    assert query.exception() is None  # a wait that reaches its limit fails the query
