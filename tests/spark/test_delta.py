"""The archive as a table of Delta Lake, in a session of its own that has its jars."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from odradek.spark_jobs.jobs import archive as archive_job
from tests.spark.table_driver import jar_environment
from tests.spark.topics import fill, make_topic
from tests.support.cluster import Cluster

# Archived, more archived, the last batch once more, joined, and brought back.
SCRIPT = """
import json, shutil, sys
from tests.spark.table_driver import SMALL
from tests.spark.topics import fill
from odradek.spark_jobs.jobs import archive, restore
from odradek.spark_jobs.driver.session import Launch
from odradek.spark_jobs.tables.sql import execute, quoted

bootstrap, topic, copy, path = sys.argv[1:]
launch = archive.with_settings(Launch("local[2]", tuple(map("=".join, SMALL.items()))), path, "delta")
spark = launch.open("delta", short=True)
server = {"kafka.bootstrap.servers": bootstrap}
source = {**server, "subscribe": topic}
result = {"first": archive.run(spark, path, source, None, compact=False, kind="delta")}
class There:
    bootstrap = server["kafka.bootstrap.servers"]
fill(There, topic, 150, first=150)
result["second"] = archive.run(spark, path, source, None, compact=False)
table = archive.open_archive(spark, path)
result["kind"] = type(table).__name__
result["again"] = table.write_batch(table.read().drop("date", "hour").limit(5), result["first"]["batches"] - 1)
result["gone"] = table.compact()
result["summary"] = archive.summary(spark, path)
result["restored"] = restore.run(spark, path, server, target=copy)
shutil.rmtree(f"{path}/_odradek/checkpoint")
result["lost"] = archive.run(spark, path, source, None, compact=False)["files"]
execute(spark, f"RESTORE delta.{quoted(table.files.uri)} TO VERSION AS OF 0")
archive.run(spark, path, source, None, compact=False)
result["rolled back"] = archive.summary(spark, path)
print("RESULT " + json.dumps(result))
"""


@pytest.mark.timeout(600)  # a session of its own
def test_exactly_once_into_a_table_and_back(cluster: Cluster, tmp_path: Path) -> None:
    """At a relative path with characters that mean something in SQL."""
    topic, copy = make_topic(cluster), make_topic(cluster)
    fill(cluster, topic, 150)
    path = tmp_path / "an `archive` ${x}"
    arguments = [cluster.bootstrap, topic, copy, path.name]
    with (tmp_path / "errors.log").open("wb") as errors:
        done = subprocess.run(
            [sys.executable, "-c", SCRIPT, *arguments],
            cwd=tmp_path,
            env=jar_environment(),
            stdout=subprocess.PIPE,
            stderr=errors,
            timeout=500,
            check=False,
        )
    assert done.returncode == 0, (tmp_path / "errors.log").read_text()[-4000:]
    (line,) = [each for each in done.stdout.decode().splitlines() if each.startswith("RESULT ")]
    result = json.loads(line.removeprefix("RESULT "))
    assert result["kind"] == "DeltaArchive"
    assert result["first"]["files"] >= 1
    assert result["second"]["files"] >= 1
    assert (result["again"], result["gone"] >= 1) == (0, True)
    assert result["summary"] == [
        {"topic": topic, "partition": p, "records": 100, "first": 0, "last": 99, "missing": 0} for p in range(3)
    ]
    assert result["restored"] == {"records": 300, "mismatches": []}
    assert (result["lost"], result["rolled back"]) == (0, result["summary"])
    assert (path / "_delta_log").is_dir()


def test_without_delta_lake_its_package_is_named(spark: Any, cluster: Cluster, tmp_path: Path) -> None:
    arguments = [str(tmp_path / "a"), "--topics", "any", "--format", "delta", "-b", cluster.bootstrap]
    done = CliRunner().invoke(archive_job.main, arguments)
    assert done.exit_code == 1
    assert "io.delta:delta-spark_4.2_2.13" in done.output
