"""A user's program that writes 0 to 59 effectively once: DIRECTORY KIND OPTIONS. It may run on an earlier release.

KIND is `sink`, `foreachBatch` or `job`. A stream has three batches of two tasks. Files in DIRECTORY steer it: with
`stall`, the second task never ends; with `beside`, a second query runs, which fails once `fail` exists.
"""

import json
import os
import sys
from pathlib import Path

from pyspark.sql import SparkSession

from odradek.spark_jobs.source import register

directory, kind, options = Path(sys.argv[1]), sys.argv[2], json.loads(sys.argv[3])
os.environ["PYSPARK_PYTHON"] = os.environ["WORKERS_PYTHON"]
settings = {
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    "spark.speculation": "true",
    "spark.sql.warehouse.dir": str(directory / "warehouse"),
}
spark = SparkSession.builder.master("local[2]").config(map=settings).getOrCreate()
register(spark)
(directory / "jvm").write_text(str(spark._jvm.ProcessHandle.current().pid()))
value = "string(id)"
if (directory / "stall").exists():
    value = "if(spark_partition_id() = 1, reflect('java.lang.Thread', 'sleep', 600000L), string(id))"


def write(frame, _=None):
    frame.write.format("odradek").save(**options)


def fail_on_request(*_):
    if (directory / "fail").exists():
        raise RuntimeError("the other query has failed")


def stream():
    source = spark.readStream.format("rate-micro-batch").load(rowsPerBatch=20, numPartitions=2)
    rows = source.selectExpr("value AS id").where("id < 60").selectExpr(f"{value} AS value")
    writer = rows.writeStream.option("checkpointLocation", str(directory / "checkpoint"))
    (writer.format("odradek").options(**options) if kind == "sink" else writer.foreachBatch(write)).start()
    if (directory / "beside").exists():
        ticks = spark.readStream.format("rate").load()
        ticks.writeStream.foreachBatch(fail_on_request).trigger(processingTime="1 second").start()
    while not (directory / "checkpoint" / "commits" / "2").exists():
        spark.streams.awaitAnyTermination(600 if (directory / "stall").exists() else 0.2)


try:
    if kind == "job":
        write(spark.range(0, 60, 1, 2).selectExpr(f"{value} AS value"))
    else:
        stream()
finally:
    (directory / "went on").touch()
