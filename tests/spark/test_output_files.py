"""Reports written to URIs. Hadoop's ``viewfs:`` over a temporary directory stands in for an object store."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner

from odradek.spark_jobs.jobs import reassignment_plan, segment_audit, topic_report
from odradek.spark_jobs.jobs.reports.output_file import OutputFile
from tests.spark.topics import fill, make_topic
from tests.support.cluster import Cluster


@pytest.fixture
def store(spark: Any, tmp_path: Path) -> str:
    """A URI for `tmp_path`."""
    table = tmp_path.name.replace("_", "")
    spark._jsc.hadoopConfiguration().set(f"fs.viewfs.mounttable.{table}.link./out", tmp_path.as_uri())
    return f"viewfs://{table}/out"


def test_jobs_write_through_hadoop(cluster: Cluster, store: str, tmp_path: Path) -> None:
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 3, 1)
    (directory,) = [place for broker in cluster.brokers for place in broker.data.glob(f"{topic}-0")]
    source = ["-b", cluster.bootstrap, "--topics", topic]
    for job, arguments, title in (
        (topic_report, source, "Topic report"),
        (segment_audit, [directory.as_uri()], "Segment audit"),
        (reassignment_plan, [*source, "--output", f"{store}/new/plan.json"], "Reassignment plan"),
    ):
        done = CliRunner().invoke(job.main, [*arguments, "--html", f"{store}/page.html"], catch_exceptions=False)
        assert done.exit_code == 0, done.output
        assert f"<h1>{title}</h1>" in (tmp_path / "page.html").read_text()
    assert json.loads((tmp_path / "new" / "plan.json").read_text())["version"] == 1


def test_a_directory_is_never_replaced(spark: Any, store: str, tmp_path: Path) -> None:
    output = OutputFile("--html", f"{store}/reports", lambda: spark)
    (tmp_path / "reports").mkdir()
    (tmp_path / "reports" / "kept").write_text("kept")
    with pytest.raises(click.ClickException, match="it is a directory"):
        output.write("page")
    assert (tmp_path / "reports" / "kept").read_text() == "kept"


def test_a_file_system_without_its_jars(spark: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(click.ClickException, match=r"No FileSystem for scheme.*spark\.jars\.packages"):
        OutputFile("--html", "nowhere://bucket/page.html", lambda: spark)
    assert list(tmp_path.iterdir()) == []
