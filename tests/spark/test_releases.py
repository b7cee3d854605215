"""Every format and mode on PySpark 4.0; `make spark-versions` runs all supported releases."""

import json
import os
import subprocess
import sys

import pytest

from tests.spark import releases
from tests.spark.standalone import SMALL_JVM
from tests.spark.topics import make_topic
from tests.spark.unactivated import run_unactivated
from tests.support.cluster import ROOT

UNACTIVATED = """
import sys
from pyspark.sql import SparkSession, functions as f
from odradek.spark_jobs.schemas import from_schema_registry, to_schema_registry
from odradek.spark_jobs.source import register

spark = SparkSession.builder.master("local[1]").config("spark.driver.extraJavaOptions", {jvm!r}).getOrCreate()
register(spark)
cluster = {{"kafka.bootstrap.servers": {bootstrap!r}}}
rows = to_schema_registry(spark.sql("SELECT 7 AS value"), ".", schema_id=1)
rows.write.format("odradek").save(**cluster, topic={topic!r})
typed = from_schema_registry(spark.read.format("odradek").load(**cluster, subscribe={topic!r}), ".", schema_id=1)
own = f.udf(lambda value: f"{{value}} in {{sys.prefix}}", useArrow=False)
print(typed.select(own("value")).collect())
"""


@pytest.mark.timeout(1500)  # may download PySpark first
@pytest.mark.parametrize("series", releases.CHOSEN)
def test_reads_writes_and_streams(cluster, tmp_path, series):
    version = releases.SUPPORTED[series]
    source, target = make_topic(cluster, 1), make_topic(cluster, 1)
    (logs,) = (broker.data for broker in cluster.brokers if any(broker.data.glob(f"{source}-0")))
    command = [sys.executable, "-m", "tests.spark.release_checks", cluster.bootstrap, source, target, logs, tmp_path]
    environment = releases.environment(version)
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=500)
    assert done.returncode == 0, "\n".join(line for line in done.stderr.splitlines() if not line.startswith("\t"))
    found = json.loads(done.stdout.splitlines()[-1])
    limited, pushed = found.pop("limited"), found.pop("pushed")
    assert found == {
        "versions": [version, version],
        "batch": [10, 20],
        "stream": [10, 10, 20],
        "segments": 30,
        "decoded": list(range(30)),
        "after a filter": [2, 31],
    }
    if series in ("4.0", "4.1"):
        assert f"option maxOffsetsPerTrigger needs Spark 4.2 or newer, and this is {version}" in limited
    else:
        assert limited == 30
    if series == "4.0":
        assert "needs Spark 4.1 or newer" in pushed
    else:
        assert pushed == [5, True]


@pytest.mark.timeout(1500)  # may download PySpark first
@pytest.mark.parametrize(
    "arguments",
    [
        ["-c", "from odradek.spark_jobs.source import register"],
        ["-c", "import odradek.spark_jobs.segments"],
        ["-c", "import odradek.spark_jobs.schemas.decoding"],
        ["-m", "odradek", "spark", "topic-report", "--topics", "t", "--bootstrap-server", "127.0.0.1:1"],
    ],
    ids=["import", "segments", "typed", "job"],
)
def test_spark_3_is_told_to_use_the_connector(tmp_path, arguments):
    """On the real release by command. In CI the installed one imitates it, which saves its download."""
    if releases.ALL:
        environment = releases.environment(releases.UNSUPPORTED)
    else:
        (tmp_path / "sitecustomize.py").write_text(
            f"import sys, pyspark\npyspark.__version__ = {releases.UNSUPPORTED!r}\n"
            "sys.modules['pyspark.sql.datasource'] = None"
        )
        environment = {**os.environ, "PYTHONPATH": f"{tmp_path}{os.pathsep}{ROOT}"}
    done = subprocess.run([sys.executable, *arguments], env=environment, capture_output=True, text=True, timeout=120)
    assert done.returncode == 1
    assert f'this is {releases.UNSUPPORTED}. Use format("kafka")' in done.stderr
    assert arguments[0] == "-c" or "Traceback" not in done.stderr


@pytest.mark.timeout(1500)  # may download PySpark first
@pytest.mark.parametrize("series", releases.CHOSEN)
def test_only_our_functions_get_the_drivers_python(cluster, tmp_path, series):
    """As in a clone's directory, Spark's own search finds the formats, with a Python that cannot run them."""
    (tmp_path / "1.avsc").write_text('"int"')
    program = UNACTIVATED.format(bootstrap=cluster.bootstrap, topic=make_topic(cluster, 1), jvm=SMALL_JVM)
    path = releases.environment(releases.SUPPORTED[series])["PYTHONPATH"]
    assert f"7 in {tmp_path / 'system'}" in run_unactivated(program, tmp_path, PYTHONPATH=path)
