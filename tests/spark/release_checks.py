"""What test_releases.py runs on each release of PySpark: BOOTSTRAP SOURCE TARGET LOGS DIRECTORY. Prints JSON."""

import contextlib
import io
import json
import os
import sys
from pathlib import Path

import pyspark
from pyspark.sql import SparkSession

from odradek.spark_jobs.schemas import from_schema_registry
from odradek.spark_jobs.source import register
from odradek.spark_jobs.workers.package import python_with_folder
from tests.spark.standalone import SMALL_JVM
from tests.spark.topics import remove_from_checkpoint

bootstrap, source, target, logs, directory = sys.argv[1:]
SERVER = {"kafka.bootstrap.servers": bootstrap}
CHECKPOINT = Path(directory, "checkpoint")


def read(topic, **options):
    return spark.read.format("odradek").options(**SERVER, subscribe=topic, **options).load()


def append(first):
    """Ten Avro integers, framed for schema 1."""
    rows = spark.range(first, first + 10, 1, 1).selectExpr("unhex(format_string('0000000001%02x', 2 * id)) value")
    rows.write.format("odradek").mode("append").options(**SERVER, topic=source).save()


def copy(**options):
    """Rows in the target after one run of a stream that writes effectively once."""
    frame = spark.readStream.format("odradek").options(**SERVER, subscribe=source, startingTimestamp="0", **options)
    writer = frame.load().writeStream.format("odradek").queryName("copy").options(**SERVER, topic=target)
    writer = writer.option("odradek.delivery", "effectively-once").option("checkpointLocation", str(CHECKPOINT))
    writer.trigger(availableNow=True).start().awaitTermination()
    return read(target, **{"kafka.isolation.level": "read_committed"}).count()


def or_error(function):
    try:
        return function()
    except Exception as error:
        return next((line for line in str(error).splitlines() if "needs Spark" in line), None) or f"{error}"


def pushed():
    register(spark, pushdown=True)
    frame = read(source, **{"odradek.single.query": "true"}).where("offset >= 25")
    with contextlib.redirect_stdout(io.StringIO()) as plan:
        frame.explain("formatted")
    return [frame.count(), "GreaterThanOrEqual(offset" in plan.getvalue()]


def decoded():
    registry = Path(directory, "registry")
    registry.mkdir()
    (registry / "1.avsc").write_text('"int"')
    return sorted(row.value for row in from_schema_registry(read(source), str(registry), schema_id=1).collect())


os.environ["PYSPARK_PYTHON"] = python_with_folder(sys.executable)
builder = SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false")
builder = builder.config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1")
spark = builder.config("spark.driver.extraJavaOptions", SMALL_JVM).getOrCreate()
spark.sparkContext.setLogLevel("OFF")

found = {"versions": [pyspark.__version__, spark.version]}
reused = read(source, includeHeaders="true")
append(0)
found["batch"] = [len(reused.collect())]
found["stream"] = [copy()]
remove_from_checkpoint(CHECKPOINT, "commits", 0)
found["stream"].append(copy())
append(10)
found["batch"].append(reused.count())
found["stream"].append(copy())
append(20)
found["limited"] = or_error(lambda: copy(maxOffsetsPerTrigger="5"))
found["segments"] = spark.read.format("odradek-segments").option("subscribe", source).load(logs).count()
found["decoded"] = decoded()
found["pushed"] = or_error(pushed)
register(spark)
spark.range(1).selectExpr("'no save mode' value").write.format("odradek").options(**SERVER, topic=source).save()
found["after a filter"] = [reused.where("offset < 2").count(), reused.count()]
print(json.dumps(found))
spark.stop()
