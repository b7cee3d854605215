"""What test_endings.py runs on a release of PySpark: BOOTSTRAP DIRECTORY. Writes found.json."""

import contextlib
import json
import logging
import os
import sys
import threading
import time
import uuid
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyspark.sql import SparkSession
from pyspark.sql import functions as f

from odradek.network.client.cluster_client import ClusterClient
from odradek.spark_jobs.lag import LagListener, described
from odradek.spark_jobs.source import register
from odradek.spark_jobs.workers.package import python_with_folder
from tests.spark.standalone import SMALL_JVM
from tests.spark.topics import open_on
from tests.support.cluster import CLOCK
from tests.support.polling import eventually

bootstrap, directory = sys.argv[1], Path(sys.argv[2])
SERVER = {"kafka.bootstrap.servers": bootstrap}
RECORDS = 15_000
client = ClusterClient(bootstrap, "checks", CLOCK)
admin, producer = AdminClient({"bootstrap.servers": bootstrap}), Producer({"bootstrap.servers": bootstrap})
found, warnings = {}, []


def topic(partitions=2):
    name = f"ending-{uuid.uuid4().hex[:10]}"
    admin.create_topics([NewTopic(name, partitions, 1, config={"retention.ms": "-1"})])[name].result(60)
    return name


def filled(values, partitions=2):
    name = topic(partitions)
    for number, value in enumerate(values):
        producer.produce(name, str(value), partition=number % partitions)
    assert producer.flush(60) == 0
    return name


def stream(source, **options):
    return spark.readStream.format("odradek").load(**SERVER, subscribe=source, startingOffsets="earliest", **options)


def numbers(frame, cast="cast"):
    return frame.selectExpr(f"string(coalesce({cast}(string(value) AS int), {RECORDS - 1})) AS value")


def once(target):
    """Small requests keep one task sending while the other fails."""
    return {**SERVER, "topic": target, "odradek.delivery": "effectively-once", "kafka.batch.size": "300"}


def to_sink(frame, target):
    writer = frame.writeStream.format("odradek").options(**once(target))
    return writer.option("checkpointLocation", str(directory / target)).trigger(availableNow=True)


def in_batches(frame, target):
    writer = frame.writeStream.foreachBatch(lambda batch, _: batch.write.format("odradek").save(**once(target)))
    return writer.option("checkpointLocation", str(directory / target)).trigger(availableNow=True)


def error_of(function):
    try:
        function()
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    return None


def ended(name, target, error, replay):
    """Note what is open five seconds after the last task, and what a consumer sees after a replay."""
    eventually(lambda: not spark.sparkContext.statusTracker().getActiveJobsIds())
    time.sleep(5)
    left = open_on(client, target)
    replay()
    eventually(lambda: not open_on(client, target))
    rows = spark.read.format("odradek").load(**SERVER, subscribe=target, **{"kafka.isolation.level": "read_committed"})
    values = sorted(int(row.value) for row in rows.select("value").collect())
    found[name] = {"error": error, "open": left, "is exact": values == list(range(RECORDS))}


def stopped(name, writing, source, is_time):
    target = topic()
    writer = writing(numbers(stream(source)), target)
    query = writer.start()
    while query.isActive and not is_time(target):
        time.sleep(0.005)
    query.stop()
    ended(name, target, error_of(query.awaitTermination), lambda: writer.start().awaitTermination())


def failed(name, writing, source, start=lambda writer: writer.start()):
    target = topic()
    error = error_of(lambda: start(writing(numbers(stream(source)), target)).awaitTermination())
    ended(name, target, error, lambda: start(writing(numbers(stream(source), "try_cast"), target)).awaitTermination())


def endings():
    good, bad = filled(range(RECORDS)), filled("x" if each == RECORDS - 1 else each for each in range(RECORDS))
    stopped("stopped before its commit", to_sink, good, lambda _: (directory / "committing").exists())
    stopped("stopped", to_sink, good, lambda target: open_on(client, target))
    stopped("stopped in foreachBatch", in_batches, good, lambda target: open_on(client, target))
    failed("failed", to_sink, bad)
    failed("failed without register", to_sink, bad, lambda writer: writer._sq(writer._jwrite.start()))
    failed("failed in foreachBatch", in_batches, bad)
    target = topic()

    def write(cast):
        rows = numbers(spark.read.format("odradek").load(**SERVER, subscribe=bad), cast)
        rows.write.format("odradek").save(**once(target), **{"odradek.write.id": target})

    ended("failed batch", target, error_of(lambda: write("cast")), lambda: write("try_cast"))


def lag():
    source, reports = filled(range(400), 1), []
    spark.streams.addListener(listener := LagListener(lambda _, lag: reports.append(lag.max_offsets_behind)))
    writer = stream(source, maxOffsetsPerTrigger="100").writeStream.format("noop")
    writer.option("checkpointLocation", str(directory / "lag"))
    steps = []
    for _ in range(2):
        query = writer.start()
        query.processAllAvailable()
        time.sleep(1)
        query.stop()
        batches = [described(each) for each in query.recentProgress if each.numInputRows]
        steps.append([int(each["sources"][0]["metrics"]["maxOffsetsBehindLatest"]) for each in batches])
    eventually(lambda: len(reports) >= 4)
    spark.streams.removeListener(listener)
    planned = sorted(each.name for each in (directory / "lag" / "offsets").glob("[0-9]*"))
    found["lag"] = {"described": steps, "listener": reports[:4], "batches": planned}


def windows():
    records = stream(filled([], 1))
    counts = records.withWatermark("timestamp", "1 minute").groupBy(f.window("timestamp", "1 minute")).count()
    found["windows"] = {}
    for name, frame, trigger in [
        ("availableNow", counts, {"availableNow": True}),
        ("repeating", counts, {"processingTime": "1 second"}),
        ("no watermark", records, {"availableNow": True}),
    ]:
        warnings.clear()
        query = frame.writeStream.format("noop").trigger(**trigger).start()
        found["windows"][name] = list(warnings)
        query.stop()


def columns():
    source, rows = filled([], 1), spark.range(1).selectExpr("'a' AS value")
    options = {**SERVER, "subscribe": source}
    values, own = stream(source).select("value"), stream(source).schema
    nowhere = {**SERVER, "checkpointLocation": str(directory / "nowhere")}
    unchecked = spark.read.format("odradek").schema("value string").options(**options)
    found["columns"] = {
        "save": error_of(lambda: rows.write.format("odradek").options(**SERVER).save()),
        "start": error_of(lambda: values.writeStream.start(format="odradek", **nowhere).awaitTermination(60)),
        "read": error_of(lambda: spark.read.load(format="odradek", schema="value string", **options)),
        "readStream": error_of(lambda: spark.readStream.format("odradek").schema("value binary").load(**options)),
        "unchecked": error_of(lambda: unchecked._df(unchecked._jreader.load()).count()),
        "the same": error_of(lambda: spark.read.format("odradek").schema(own).load(**options).count()),
        "fewer": error_of(lambda: spark.read.load(None, "odradek", "value binary", **options, columns="value").count()),
    }


class Renamed:
    """An object of the JVM in a build that has renamed its members that are not public in Scala."""

    def __init__(self, target):
        self._target = target

    def __getattr__(self, name):
        hidden = ("source", "curmode", "extraOptions", "getClass")
        return getattr(self._target, f"{name}2" if name in hidden else name)


def changed_build():
    def changed(writer):
        writer._jwrite = Renamed(writer._jwrite)
        return writer

    def drained(frame):
        query = changed(frame.writeStream.format("noop")).start()
        with contextlib.ExitStack() as stack:
            stack.callback(query.stop)
            query.processAllAvailable()

    warnings.clear()
    source, rows = topic(1), spark.range(1).selectExpr("'a' AS value")
    ours = {**SERVER, "topic": source}
    found["changed"] = {
        "parquet": [error_of(lambda: changed(rows.write).save(str(directory / topic(1)))) for _ in range(2)],
        "append": error_of(lambda: changed(rows.write.format("odradek").options(**ours).mode("append")).save()),
        "no mode": error_of(lambda: changed(rows.write.format("odradek").options(**ours)).save()),
        "stream": error_of(lambda: drained(stream(source))),
        "limited": error_of(lambda: drained(stream(source, maxOffsetsPerTrigger="1"))),
        "warnings": list(warnings),
    }


class Noting(logging.Handler):
    def emit(self, record):
        if threading.current_thread() is threading.main_thread():
            warnings.append(record.getMessage())


# Spark starts this process for a stream's first commit. The pause lets `stop` come while it waits for the process.
(python := directory / "python").write_text(
    f'#!/bin/sh\ncase "$*" in *sink_runner*) touch "{directory}/committing"; sleep 2;; esac\n'
    f'exec "{python_with_folder(sys.executable)}" "$@"\n'
)
python.chmod(0o755)
os.environ["PYSPARK_PYTHON"] = str(python)
logging.getLogger("spark_jobs").addHandler(Noting(logging.WARNING))
settings = {
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.driver.extraJavaOptions": SMALL_JVM,
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.warehouse.dir": str(directory / "warehouse"),
}
spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()
register(spark)
for check in (endings, lag, windows, columns, changed_build):
    check()
    (directory / "found.json").write_text(json.dumps(found))
spark.stop()
