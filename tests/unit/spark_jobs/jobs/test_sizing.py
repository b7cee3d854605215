"""How many shuffle partitions a job gets, and that all jobs take the same options."""

from __future__ import annotations

import importlib
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark.sql.datasource")

from odradek.spark_jobs import spark_versions
from odradek.spark_jobs.driver.batches import with_defaults
from odradek.spark_jobs.jobs import JOBS
from odradek.spark_jobs.jobs.sizing import (
    SETTING,
    TASK_BYTES,
    fit_batches,
    fit_mirror,
    fit_records,
    fit_shuffle,
    fitted_arrow,
    local_bytes,
    shuffle_partitions,
    topic_bytes,
)
from odradek.spark_jobs.options.read import ReadOptions

ARROW = "spark.sql.execution.arrow.maxBytesPerBatch"


def session(master):
    """It has 8 cores, and a heap of 1 GiB."""
    runtime = SimpleNamespace(getRuntime=lambda: SimpleNamespace(maxMemory=lambda: 2**30))
    context = SimpleNamespace(master=master, defaultParallelism=8)
    return SimpleNamespace(sparkContext=context, _jvm=SimpleNamespace(**{"java.lang.Runtime": runtime}))


@pytest.mark.parametrize(
    ("master", "given", "expected"),
    [
        ("local[2]", {}, 250_000),
        ("local", {"maxoffsetspertrigger": "900000"}, 900_000),
        ("local", {"minOffsetsPerTrigger": "300000"}, 300_000),
        ("spark://127.0.0.1:7077", {}, None),
    ],
)
def test_a_local_master_takes_a_backlog_in_steps(master, given, expected):
    options = ReadOptions.parse({"kafka.bootstrap.servers": "127.0.0.1:1", "subscribe": "t", **given}, streaming=True)
    assert fit_batches(session(master), options).max_offsets_per_trigger == expected


@pytest.mark.parametrize(
    ("master", "given", "expected"),
    [("local[2]", {}, 2**26), ("local", {"MaxBytesPerTrigger": "1g"}, 2**30), ("yarn", {}, 8 * TASK_BYTES)],
)
def test_a_table_limits_the_bytes_of_a_batch(master, given, expected):
    source = {"kafka.bootstrap.servers": "127.0.0.1:1", "subscribe": "t", **given}
    assert fit_batches(session(master), ReadOptions.parse(source, streaming=True)).max_bytes_per_trigger == expected


@pytest.mark.parametrize(
    ("master", "given", "added"),
    [
        ("local[2]", {}, {"maxOffsetsPerTrigger": "250000"}),
        ("yarn", {}, {"maxOffsetsPerTrigger": "2000000"}),
        ("local", {"minOffsetsPerTrigger": "300000"}, {"maxOffsetsPerTrigger": "300000"}),
        ("local", {"MaxBytesPerTrigger": "1g"}, {}),
        ("local", {"maxoffsetspertrigger": "5"}, {}),
    ],
)
def test_a_mirror_limits_the_offsets_of_a_batch(master, given, added):
    assert fit_mirror(session(master), given, is_repeating=True) == given | added


def test_before_spark_4_2_only_a_repeating_query_gets_a_limit(monkeypatch):
    monkeypatch.setattr(spark_versions, "HAS_ADMISSION_CONTROL", False)
    assert [bool(fit_mirror(session("local"), {}, is_repeating=each)) for each in (False, True)] == [False, True]


@pytest.mark.parametrize(
    ("given", "expected"),
    [({}, 2**22), ({"maxBytesPerTrigger": "1g"}, 2**22), ({"odradek.MIN.bytes.per.partition": "1"}, 1)],
)
def test_the_jobs_give_a_partition_a_least_share(given, expected):
    source = with_defaults({"kafka.bootstrap.servers": "127.0.0.1:1", "subscribe": "t", **given})
    assert ReadOptions.parse(source, streaming=True).min_bytes_per_partition == expected


@pytest.mark.parametrize(
    ("total", "cores", "expected"),
    [(0, 2, 2), (1, 0, 1), (2 * TASK_BYTES, 2, 2), (2 * TASK_BYTES + 1, 2, 3), (TASK_BYTES * 10**6, 2, 10_000)],
)
def test_one_a_core_until_tasks_grow_too_large(total: int, cores: int, expected: int) -> None:
    assert shuffle_partitions(total, cores) == expected


@pytest.mark.parametrize(("given", "expected"), [({}, {SETTING: "8"}), ({SETTING: "200"}, {})])
def test_what_the_user_has_set_stays(given: dict[str, str], expected: dict[str, str]) -> None:
    made: dict[str, str] = {}
    context = SimpleNamespace(getConf=lambda: SimpleNamespace(contains=given.__contains__), defaultParallelism=8)
    fit_shuffle(SimpleNamespace(sparkContext=context, conf=SimpleNamespace(set=made.__setitem__)), 1000)
    assert made == expected


@pytest.mark.parametrize(
    ("given", "largest", "expected"), [({}, 1000, "2147483647"), ({}, 6000, "4194304"), ({ARROW: "1m"}, 1000, "1m")]
)
def test_only_small_records_are_written_without_a_limit_on_arrow_batches(given, largest, expected):
    settings = {"spark.sql.execution.arrow.maxRecordsPerBatch": "10000", **given}
    spark = SimpleNamespace(conf=SimpleNamespace(get=settings.get, set=settings.__setitem__))
    fit_records(spark)
    before = dict(settings)
    with fitted_arrow(spark, largest):
        assert settings[ARROW] == expected
    assert settings == before


def test_only_topics_that_are_read_count() -> None:
    sizes = {("clicks", 0): 10, ("clicks", 1): 20, ("other", 0): 400}
    server = {"kafka.bootstrap.servers": "h:1"}
    assert topic_bytes({**server, "subscribe": "clicks"}, sizes) == 30
    assert topic_bytes({**server, "subscribePattern": r"[\p{Lower}&&[^k]]+"}, sizes) == 400


@pytest.mark.parametrize("job", JOBS)
def test_every_job_takes_the_options_of_spark(job: str) -> None:
    main = importlib.import_module(f"odradek.spark_jobs.jobs.{job.replace('-', '_')}").main
    names = {parameter.name for parameter in main.params}
    assert {"master", "confs", "as_json"} <= names
    if "paths" not in names:
        assert "bootstrap_server" in names


def test_bytes_of_paths(tmp_path: Path) -> None:
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "a" / "b" / "1").write_bytes(b"123")
    (tmp_path / "2").write_bytes(b"12345")
    assert local_bytes(str(tmp_path)) == local_bytes(f"file://{tmp_path}/a", str(tmp_path / "2")) == 8
    assert local_bytes(str(tmp_path), "hdfs://there/archive") is None
