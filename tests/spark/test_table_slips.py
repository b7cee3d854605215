"""Operators' slips: runs that overlap, rollbacks at bad moments, and topics that leave the job and return."""

import contextlib
from unittest import mock

import click
import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.spark.table_driver import MOMENTS
from tests.spark.tables import Record, erase_history, read_table, send, sql_name, table_command, way_back
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.test_table_recovery import Pipeline, both_modes
from tests.spark.topics import make_topic

# ruff: noqa: F811


@both_modes
def test_a_second_run_starts_during_a_batch(job, kind, cluster, tmp_path, mode):
    pipeline = Pipeline(cluster, kind, tmp_path, mode)
    for number, moment in enumerate(MOMENTS[::-1][: 1 if mode else None]):  # the first has no commit before it
        pipeline.produce(10 * number, -10 * number - 1, 10 * number + 2, -10 * number - 3)
        first = job.interrupted(moment, pipeline.command, *pipeline.command, "--option", "maxOffsetsPerTrigger=2")
        assert "another job writes to it" in first.stderr
        pipeline.check()
    assert job.run(*pipeline.command)["batches"] == 0


def test_a_second_run_writes_other_dead_letters_first(job, kind, cluster, tmp_path):
    pipeline = Pipeline(cluster, kind, tmp_path)
    pipeline.produce(-1, 0, -2)
    first = job.interrupted("lettering", pipeline.command, *pipeline.command, "--option", "maxOffsetsPerTrigger=2")
    assert "another run of this table has written to it" in first.stderr
    assert "Traceback" not in first.stderr
    pipeline.check()


def test_a_second_run_in_the_session_adds_a_column_while_the_first_recovers(job, kind, cluster, tmp_path):
    pipeline = Pipeline(cluster, kind, tmp_path)
    pipeline.produce(-1)
    job.crash("letters", *pipeline.command)
    pipeline.produce(0)
    assert "another job writes to it" in job.interrupted("committing", pipeline.command, *pipeline.command).stderr
    pipeline.check()


def run_that_collides(spark, kind, path, source):
    """Runs in the driver: another run deletes the checkpoint while this one writes it."""
    from odradek.spark_jobs.driver.session import Files
    from odradek.spark_jobs.jobs import table
    from odradek.spark_jobs.tables.columns import decoding

    move = Files.move

    def disturbed(files, source, target):
        if target.endswith("offsets/0"):
            files.delete(table.checkpoint_name(kind))
        move(files, source, target)

    with mock.patch.object(Files, "move", disturbed), pytest.raises(click.ClickException) as raised:
        table.run(spark, path, source, decoding.RawValues(), kind=kind)
    return raised.value.message


def test_two_runs_rewrite_the_checkpoint_at_once(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    command = table_command(cluster, kind, path, topic, "--no-compact")
    job.run(*command)
    send(cluster, topic, [Record(None, b"a")])
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}
    assert "run one job per table" in job.call(run_that_collides, kind, path, source)
    assert job.run(*command)["records"] == 0
    offsets = path / "_odradek_table" / kind / "offsets" / "0"
    offsets.write_text(offsets.read_text().replace("1", "2"))  # one run's file with the other's checksum
    send(cluster, topic, [Record(None, b"b")])
    assert job.run(*command)["records"] == 1
    assert read_table(kind, path)["value"].to_pylist() == [b"a", b"b"]


def test_others_commit_while_the_job_does(job, kind, cluster, tmp_path):
    pipeline = Pipeline(cluster, kind, tmp_path)
    pipeline.produce(0, 1)
    job.run(*pipeline.command)
    name, back = sql_name(job, kind, pipeline.path), way_back(job, kind, pipeline.path)
    pipeline.produce(2)
    assert job.interrupted("committing", f"DELETE FROM {name} WHERE value = 0", *pipeline.command).exit_code == 0
    pipeline.sent.remove(0)
    pipeline.check()

    pipeline.produce(3)
    assert "does not continue the one before it" in job.interrupted("committing", back, *pipeline.command).stderr
    assert "Roll the table back" in job.fail(*pipeline.command)
    job.sql(back)
    pipeline.sent.append(0)
    assert job.run(*pipeline.command)["records"] == 2
    pipeline.check()


@both_modes
def test_a_rollback_whose_traces_have_expired(job, kind, cluster, tmp_path, mode):
    pipeline = Pipeline(cluster, kind, tmp_path, mode)
    pipeline.produce(0)
    job.run(*pipeline.command)
    back = way_back(job, kind, pipeline.path)
    pipeline.produce(1, -1)
    job.run(*pipeline.command)
    job.sql(back)
    erase_history(job, kind, pipeline.path)
    pipeline.produce(2)
    if not mode:
        assert "-0 offset 1 on. If the table was rolled back, add --resume-from rows" in job.fail(*pipeline.command)
    job.run(*pipeline.command, *[] if mode else ["--resume-from", "rows"])
    pipeline.check()
    if not mode:
        job.sql(f"DELETE FROM {sql_name(job, kind, pipeline.path)} WHERE value > 0")
        erase_history(job, kind, pipeline.path)
        assert job.run(*pipeline.command, "--resume-from", "offsets")["records"] == 0
        assert read_table(kind, pipeline.path)["value"].to_pylist() == [0]


def test_a_topic_is_removed_from_the_job_and_added_again(job, kind, cluster, tmp_path):
    first, second, path = make_topic(cluster, 1), make_topic(cluster, 1), tmp_path / "files"

    def run(*topics):
        job.run(*table_command(cluster, kind, path, ",".join(topics), "--option", "failOnDataLoss=false"))
        return sorted(read_table(kind, path)["value"].to_pylist())

    send(cluster, first, [Record(None, b"a")])
    send(cluster, second, [Record(None, b"b")])
    assert run(first, second) == run(first) == [b"a", b"b"]
    send(cluster, second, [Record(None, b"c")])
    assert run(first, second) == [b"a", b"b", b"c"]


def compactions_of_a_short_run(spark, kind, path, source):
    """Runs in the driver: a continuous job that compacts every two batches, and is stopped after its first."""
    from odradek.spark_jobs.jobs import table
    from odradek.spark_jobs.tables.columns import decoding
    from odradek.spark_jobs.tables.writing import run, writer

    with (
        mock.patch.object(writer, "COMPACT_EVERY_BATCHES", 2),
        mock.patch.object(writer.BatchWriter, "maintain") as maintain,
        mock.patch.object(run, "pause", side_effect=KeyboardInterrupt),
        contextlib.suppress(KeyboardInterrupt),
    ):
        table.run(spark, path, source, decoding.RawValues(), kind=kind, every="1 hour")
    return maintain.call_count


def test_a_job_that_is_restarted_often_still_compacts(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    job.run(*table_command(cluster, kind, path, topic))
    send(cluster, topic, [Record(None, b"a")])
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}
    assert job.call(compactions_of_a_short_run, kind, path, source) == 1


def until_it_sleeps(spark, kind, path, source):
    """Runs in the driver."""
    from odradek.spark_jobs.jobs import table
    from odradek.spark_jobs.tables.columns import decoding
    from odradek.spark_jobs.tables.writing import run

    with mock.patch.object(run, "pause", side_effect=KeyboardInterrupt), contextlib.suppress(KeyboardInterrupt):
        table.run(spark, path, source, decoding.RawValues(), kind=kind, every="1 hour")


def test_a_continuous_job_works_off_its_backlog_before_it_sleeps(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "t"
    job.run(*table_command(cluster, kind, path, topic))
    send(cluster, topic, [Record(None, b"a")] * 3)
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "maxOffsetsPerTrigger": "2"}
    job.call(until_it_sleeps, kind, path, source)
    assert job.sql(f"SELECT count(*) n FROM {sql_name(job, kind, path)}") == [{"n": 3}]


def test_a_backlog_in_steps_with_a_group_and_little_copying(job, kind, cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / ("history" if kind == "iceberg" else "50%41 [x]")
    command = table_command(cluster, kind, path, topic, "--option", f"odradek.group.id={topic}")
    assert "'often' is not a duration" in job.fail(*command, "--every", "often")
    send(cluster, topic, [Record(None, b"%d" % n) for n in range(5)])
    result = job.run(*command, "--option", "maxOffsetsPerTrigger=1")
    assert result == {"batches": 5, "records": 5, "dead_letters": 0, "files_compacted": 4}
    send(cluster, topic, [Record(None, b"5")])
    assert job.run(*command)["files_compacted"] == 0
    rows = job.sql(f"SELECT int(string(value)) n FROM {sql_name(job, kind, path)} ORDER BY n")  # deltalake decodes %41
    assert [row["n"] for row in rows] == list(range(6))
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": topic})
    assert consumer.committed([TopicPartition(topic, 0)], 60)[0].offset == 6
    consumer.close()
