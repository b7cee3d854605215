"""What test_limits.py runs on a release of PySpark: BOOTSTRAP TOPIC DIRECTORY PHASE. Writes PHASE.json.

A kill leaves a checkpoint with the log files that Spark had written by then. So each moment of a finished run is
restored by deleting the later files, and a new query continues from it. Between the phases, the JVM is really killed.
"""

import json
import os
import shutil
import signal
import sys
import uuid
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions
from pyspark.sql import SparkSession

from odradek.spark_jobs.source import register
from odradek.spark_jobs.spark_versions import HAS_ADMISSION_CONTROL
from odradek.spark_jobs.workers.package import python_with_folder
from tests.spark import connector
from tests.spark.standalone import SMALL_JVM
from tests.spark.topics import remove_from_checkpoint

bootstrap, topic, directory, phase = sys.argv[1:]
FORMATS = ("kafka", "odradek")
OPTIONS = {"kafka.bootstrap.servers": bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
found = {}


def load(name="odradek", **options):
    packed = {"odradek.records.per.task": "1000"} if name == "odradek" else {}
    return (
        spark.readStream.format(name).options(**{**OPTIONS, "maxOffsetsPerTrigger": "100", **packed, **options}).load()
    )


def place(name=None):
    return Path(directory, name or uuid.uuid4().hex)


def drained(query):
    try:
        query.processAllAvailable()
    finally:
        query.stop()


def collecting(frame, checkpoint, batches, then=lambda number: None):
    """A writer that notes each batch's offsets by partition."""

    def note(batch, number):
        offsets = {}
        for row in batch.select("partition", "offset").collect():
            offsets.setdefault(row.partition, []).append(row.offset)
        if offsets:
            batches[number] = {each: sorted(numbers) for each, numbers in offsets.items()}
        then(number)

    return frame.writeStream.foreachBatch(note).option("checkpointLocation", str(checkpoint))


def run(frame, checkpoint):
    batches = {}
    drained(collecting(frame, checkpoint, batches).start())
    return batches


def as_after_a_kill(finished, writes):
    """A copy of a checkpoint, with only the first writes: offsets/0, commits/0, offsets/1 and so on."""
    copy = shutil.copytree(place(finished), place())
    for first, log in enumerate(("offsets", "commits")):
        for batch in (int(file.name) for file in (copy / log).glob("[0-9]*")):
            if 2 * batch + first >= writes:
                remove_from_checkpoint(copy, log, batch)
    return copy


def outcome(start):
    """The error of a query, or its rows in each batch."""
    try:
        drained(query := start())
    except Exception as error:
        return str(error)
    return [each.numInputRows for each in query.recentProgress if each.numInputRows]


def to_files(frame):
    return frame.writeStream.format("parquet").option("checkpointLocation", str(place()))


def save():
    place(f"{phase}.json").write_text(json.dumps(found))


def start_in_all_ways(frame):
    writer = frame.writeStream.format("noop")
    found["started"] = {
        "repeating": outcome(writer.trigger(processingTime="10 milliseconds").start),
        "availableNow": outcome(writer.trigger(availableNow=True).start),
        "once": outcome(writer.trigger(once=True).start),
        "unchecked": outcome(lambda: writer._sq(writer.trigger(availableNow=True)._jwrite.start())),
        "table": outcome(lambda: to_files(frame).toTable("repeating")),
        "table, availableNow": outcome(lambda: to_files(frame).trigger(availableNow=True).toTable("ending")),
    }
    frame.createOrReplaceTempView("records")
    twice = spark.sql("WITH r AS (SELECT * FROM records) SELECT * FROM r UNION ALL SELECT * FROM records")
    found["twice"] = run(twice.join(spark.range(3).toDF("partition"), "partition"), place())


def first_phase():
    if not HAS_ADMISSION_CONTROL:
        found["unregistered"] = outcome(lambda: load().writeStream.format("noop").start())
    found["misspelled"] = outcome(lambda: load(startingOffsets="earlest").writeStream.format("noop").start())
    register(spark)
    frames = {name: load(name) for name in FORMATS}
    found["whole"] = {name: run(frames[name], place(name)) for name in FORMATS}
    found["resumed"] = {
        name: [run(frames[name], as_after_a_kill(name, writes)) for writes in range(1, 5)] for name in FORMATS
    }
    found["taken over"] = [run(frames["odradek"], as_after_a_kill("kafka", writes)) for writes in (2, 3)]

    frame = frames["odradek"]
    if not HAS_ADMISSION_CONTROL:
        start_in_all_ways(frame)

    def kill(number):
        if number == 1:
            save()
            os.kill(spark._jvm.java.lang.ProcessHandle.current().pid(), signal.SIGKILL)
            os._exit(0)

    found["killed"] = {}
    collecting(frame, place("killed"), found["killed"], kill).start().awaitTermination()


def second_phase():
    register(spark)
    found["after the kill"] = run(load(), place("killed"))
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_partitions([NewPartitions(topic, 4)])[topic].result(60)
    producer = Producer({"bootstrap.servers": bootstrap, "topic.metadata.refresh.interval.ms": 200})
    while len(producer.list_topics(topic, 60).topics[topic].partitions) < 4:
        producer.poll(0.1)
    for number in range(150):
        producer.produce(topic, b"", partition=3 if number < 120 else 0)
    assert producer.flush(60) == 0
    found["grown"] = {name: run(load(name), place(name)) for name in FORMATS}

    other = spark.newSession()
    register(other)
    rows = other.read.format("odradek").options(**OPTIONS).load()
    found["new session"] = [rows.count(), spark._jsparkSession.equals(spark._jvm.SparkSession.active())]
    save()


os.environ["PYSPARK_PYTHON"] = python_with_folder(sys.executable)
settings = {
    "spark.ui.enabled": "false",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.driver.extraJavaOptions": SMALL_JVM,
    "spark.jars": ",".join(map(str, connector.jars())),
    "spark.sql.shuffle.partitions": "2",
    "spark.sql.warehouse.dir": str(place("warehouse")),
}
spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()
spark.sparkContext.setLogLevel("OFF")
{"first": first_phase, "second": second_phase}[phase]()
spark.stop()
