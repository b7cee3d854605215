"""The zip of ``odradek spark package`` on a real standalone cluster whose Pythons have not our packages, and beside a
user's own files that have the names of ours."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from importlib import metadata
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from packaging.requirements import Requirement

from odradek.cli.spark import command as spark_command
from odradek.spark_jobs.workers.package import build_zip
from tests.spark.standalone import bare_python, standalone
from tests.spark.topics import fill, make_topic
from tests.support.cluster import ROOT, Cluster
from tests.support.loops import require_library
from tests.unit.spark_jobs.workers.test_package import of_another_platform, with_library

# Files of the user's lie beside the job. One more comes to be on the executors only, in a folder that stands on their
# path before the zip.
JOB = """
import json, pathlib, sys
import broker, log
from pyspark.sql import SparkSession

bootstrap, topic, target, data, many = sys.argv[1:]
spark = SparkSession.builder.getOrCreate()
result = {"mine": broker.MINE and log.MINE}

def load(topic=topic, **options):
    return spark.read.format("odradek").options(
        **{"kafka.bootstrap.servers": bootstrap, "subscribe": topic}, **options).load()

def last_words(batches):
    import os, signal
    for number, batch in enumerate(batches):
        yield batch
        if number == 2:
            try:
                os.close(os.open(f"{many}.killed", os.O_CREAT | os.O_EXCL))
            except FileExistsError:
                continue
            # Of a worker the parent is Spark's daemon, whose parent is the executor.
            daemon = pathlib.Path(f"/proc/{os.getppid()}/stat").read_text()
            os.kill(int(daemon.rpartition(")")[2].split()[1]), signal.SIGKILL)

def places(batches):
    import broker, log, odradek.log, odradek.spark_jobs, odradek.timer
    import pyarrow as pa
    for batch in batches:
        names = [odradek.log.__file__, odradek.spark_jobs.__file__, odradek.timer.__file__]
        names += ["mine"] if broker.MINE and log.MINE else []
        yield pa.RecordBatch.from_pydict({"place": names})

result["rows"] = load().count()
result["segments"] = spark.read.format("odradek-segments").option("subscribe", topic).load(data).count()
result["late"] = load().where("offset >= 90").count()
result["places"] = sorted({row.place for row in load().mapInArrow(places, "place string").collect()})
load().select("key", "value").write.format("odradek").mode("append").option(
    "kafka.bootstrap.servers", bootstrap).option("topic", target).save()
read = load(pathlib.Path(many).name, **{"kafka.max.partition.fetch.bytes": "1000"}).select("partition", "offset")
spark.conf.set("spark.sql.execution.arrow.maxRecordsPerBatch", "50")
left = read.mapInArrow(last_words, read.schema).collect()
result["after a kill"] = sorted([row.partition, row.offset] for row in left)
def own(name):
    def write(_):
        place = pathlib.Path("mine", f"{name}.py")
        place.write_text("MINE = True")
        return [str(place.absolute())]
    return write

spark.sparkContext.parallelize(range(8), 8).mapPartitions(own("network")).collect()
result["beside network.py"] = load().count()
print("RESULT " + json.dumps(result))
"""


def own_files(directory: Path, *names: str) -> list[Path]:
    """A user's modules with the names of ours."""
    directory.mkdir(exist_ok=True)
    for name in names:
        (directory / f"{name}.py").write_text("MINE = True\n")
    return [directory / f"{name}.py" for name in names]


def result_of(output: str) -> dict[str, Any]:
    (line,) = [each for each in output.splitlines() if each.startswith("RESULT ")]
    found: dict[str, Any] = json.loads(line.removeprefix("RESULT "))
    return found


@pytest.mark.timeout(600)  # starts a cluster of Spark's
def test_the_zip_serves_driver_and_executors_without_the_package(cluster: Cluster, tmp_path: Path) -> None:
    """Nothing of ours is imported by the job: Spark finds the format by the path. An executor is killed when a task has
    given some of its rows; each row is there once in the end."""
    topic, target, many = (make_topic(cluster) for _ in range(3))
    fill(cluster, topic, 300)
    fill(cluster, many, 3000, **{"batch.num.messages": 20})
    directories = [str(broker.data) for broker in cluster.brokers if any(broker.data.glob(f"{topic}-*"))]
    archive = tmp_path / "job" / "odradek-spark.zip"
    done = CliRunner().invoke(spark_command, ["package", str(archive)])
    assert done.exit_code == 0, done.output
    job = tmp_path / "job" / "job.py"
    beside = own_files(job.parent, "broker", "log")
    own_files(tmp_path / "mine", "nothing_of_note")
    mine = shutil.make_archive(str(tmp_path / "mine"), "zip", tmp_path / "mine")
    job.write_text(JOB)
    with standalone(tmp_path / "cluster") as spark:
        output = spark.submit(
            job,
            *(cluster.bootstrap, topic, target, ",".join(directories), str(tmp_path / many)),
            options=(
                *("--py-files", ",".join(map(str, [archive, *beside]))),
                *("--archives", f"{mine}#mine"),
                # Each task in a process of its own, as what one has imported stays.
                # A lost executor is one failure of its task.
                *("--conf", "spark.python.worker.reuse=false", "--conf", "spark.task.maxFailures=2"),
            ),
            # In the working directory of the driver and, by --py-files, of the executors.
            PYTHONPATH=f"mine:{archive.name}",
        )
        executors = spark.executors()
    result = result_of(output)
    assert (result["mine"], result["rows"], result["late"], result["segments"]) == (True, 300, 30, 300)
    assert (tmp_path / f"{many}.killed").exists()
    assert result["after a kill"] == [[partition, offset] for partition in range(3) for offset in range(1000)]
    assert "mine" in result["places"]
    ours = [place for place in result["places"] if place != "mine"]
    assert len(executors) >= 3
    assert ours
    # Relative to the directory of the executor, where Spark has brought the zip.
    assert all(place.startswith("./odradek-spark.zip/odradek/") for place in ours), ours
    assert result["beside network.py"] == 300


STREAM = """
import json, pathlib, sys
from pyspark.sql import SparkSession
from odradek.spark_jobs.schemas import from_schema_registry
from odradek.spark_jobs.source import register

bootstrap, topic, target = sys.argv[1:]
spark = SparkSession.builder.getOrCreate()
register(spark)
server = {"kafka.bootstrap.servers": bootstrap}
pathlib.Path("schemas").mkdir()
pathlib.Path("schemas", "1.avsc").write_text('"int"')

records = spark.readStream.format("odradek").options(**server, subscribe=topic, startingOffsets="earliest").load()
framed = records.selectExpr("unhex(format_string('0000000001%02x', 2 * offset)) value")
numbers = from_schema_registry(framed, "schemas", schema_id=1).selectExpr("cast(value as string) value")
writer = numbers.writeStream.format("odradek").options(**server, topic=target)
writer.option("checkpointLocation", f"{pathlib.Path.cwd()}/checkpoint")
writer.trigger(availableNow=True).start().awaitTermination()
copied = spark.read.format("odradek").options(**server, subscribe=target).load().collect()
print("RESULT " + json.dumps({"copied": sorted(int(row.value) for row in copied)}))
"""


def undocumented_entries() -> tuple[str, ...]:
    """What is installed here, but is neither a library that the manual asks for nor a dependency of one."""
    listed = re.search(r"^- `pyarrow`.*?\n-", (ROOT / "docs/spark/cluster.md").read_text(), re.DOTALL | re.MULTILINE)
    wanted, kept = re.findall(r"`(.+?)`", listed[0]), set()
    for name in wanted:
        for each in metadata.distributions(name=name):
            kept |= {file.parts[0] for file in each.files}
            needs = map(Requirement, each.requires or ())
            wanted += {need.name for need in needs if not need.marker or need.marker.evaluate()} - set(wanted)
    return tuple({each.name for each in Path(pytest.__file__).parents[1].iterdir()} - kept)


@pytest.mark.timeout(600)  # starts a cluster of Spark's
@pytest.mark.parametrize("is_foreign", [False, True], ids=["same platform", "other platform"])
def test_a_stream_needs_only_py_files(cluster: Cluster, tmp_path: Path, is_foreign: bool) -> None:
    """The zip is on no PYTHONPATH, and not in the driver's working directory. Each task has a new worker."""
    require_library()
    topic, target = make_topic(cluster, 1), make_topic(cluster, 1)
    fill(cluster, topic, 30, partitions=1)
    build_zip(archive := tmp_path / "elsewhere" / "odradek-spark.zip")
    if is_foreign:
        archive = with_library(archive, archive.with_name("foreign.zip"), of_another_platform)
    job = tmp_path / "job" / "job.py"
    job.parent.mkdir()
    job.write_text(STREAM)
    python = bare_python(tmp_path, without=undocumented_entries())
    options = ("--py-files", str(archive), "--conf", "spark.python.worker.reuse=false")
    with standalone(tmp_path / "cluster", workers=1) as spark:
        output = spark.submit(job, cluster.bootstrap, topic, target, options=options, PYSPARK_PYTHON=str(python))
        [executor] = spark.executors()
    assert result_of(output) == {"copied": list(range(30))}
    assert (executor / "stderr").read_text().count("run uncompiled") == is_foreign


LOCAL = """
import json, pathlib, sys
from pyspark.sql import SparkSession

bootstrap, topic = sys.argv[1:]
spark = (
    SparkSession.builder.master("local[2]").config("spark.ui.enabled", "false")
    .config("spark.python.worker.reuse", "false").config("spark.driver.host", "127.0.0.1")
    .config("spark.driver.bindAddress", "127.0.0.1").config("spark.driver.extraJavaOptions", "%s").getOrCreate()
)
server = {"kafka.bootstrap.servers": bootstrap}

def read():
    spark.read.format("odradek").options(**server, subscribe=topic).load().count()

def write():
    rows = spark.range(3).selectExpr("cast(id as string) value")
    rows.write.format("odradek").mode("append").options(**server, topic=topic).save()

def stream(name, **options):
    frame = spark.readStream.format("rate").load().selectExpr("cast(value as string) value")
    if name == "source":
        frame = spark.readStream.format("odradek").options(**server, subscribe=topic).load()
    sink = frame.writeStream.format("noop" if name == "source" else "odradek").options(**server, topic=topic)
    query = sink.option("checkpointLocation", f"{pathlib.Path.cwd()}/{name}").trigger(availableNow=True).start()
    query.awaitTermination(60)
    query.stop()

result = {}
steps = {"read": read, "write": write, "source": lambda: stream("source"), "sink": lambda: stream("sink")}
for name in ("broker", "controller", "log", "network", "spark_jobs", "timer"):
    pathlib.Path(f"{name}.py").write_text("raise ImportError('a module of the user was imported')")
for step, run in steps.items():
    try:
        run()
        result[step] = "done"
    except Exception as error:
        result[step] = str(error)
try:
    spark.range(3).selectExpr("'v' value").write.format("odradek").options(**server, topic=topic).save()
except Exception as error:
    result["without a mode"] = str(error)
print("RESULT " + json.dumps(result))
"""


@pytest.mark.timeout(300)
def test_files_in_the_working_directory_of_a_local_job(cluster: Cluster, tmp_path: Path) -> None:
    """Where Spark's own workers look first. No step, reading or writing, imports them."""
    topic = make_topic(cluster)
    job = tmp_path / "job" / "job.py"
    job.parent.mkdir()
    job.write_text(LOCAL % "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
    with (tmp_path / "err.log").open("wb") as errors:
        done = subprocess.run(
            [sys.executable, str(job), cluster.bootstrap, topic],
            cwd=job.parent,
            env={**os.environ, "PYTHONPATH": str(ROOT), "PYSPARK_PYTHON": sys.executable},
            stdout=subprocess.PIPE,
            stderr=errors,
            timeout=250,
            check=False,
        )
    assert done.returncode == 0, (tmp_path / "err.log").read_text()[-3000:]
    result = result_of(done.stdout.decode())
    # Nothing of ours is in the driver's Python, which alone could name the mode: Spark says which can be named.
    assert "UNSUPPORTED_DATA_SOURCE_SAVE_MODE" in result.pop("without a mode")
    assert result == dict.fromkeys(("read", "write", "source", "sink"), "done")
