"""A table continues from its own commit, whatever became of its checkpoint, its history and its topic."""

import shutil
import uuid
from pathlib import Path

import pytest

from tests.spark.table_driver import driver, jar_environment
from tests.spark.tables import (
    RELEASES,
    Record,
    committed_records,
    erase_history,
    forget_last_commit,
    read_table,
    send,
    sql_name,
    table_command,
    way_back,
)
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.topics import make_topic
from tests.support.paths import ROOT
from tests.support.releases import KAFKA4_RELEASE, SEALED_RELEASE, TIERED_RELEASE, since, source_of

# ruff: noqa: F811

both_modes = pytest.mark.parametrize("mode", [[], ["--upsert"]], ids=["append", "upsert"])


class Pipeline:
    """A topic of numbers, each under a key of its own, and its table. Negative numbers are sent as invalid JSON."""

    def __init__(self, cluster, kind, directory, mode=()):
        # Spark redacts table properties that contain this word.
        self.cluster, self.kind, self.topic = cluster, kind, make_topic(cluster, 1, name=f"token-{uuid.uuid4().hex}")
        self.path, self.dead, self.sent = directory / "table", make_topic(cluster, 1), []
        self.checkpoint, self.saved = self.path / "_odradek_table", directory / "saved"
        schema = directory / "schema.json"
        schema.write_text('{"type": "integer"}')
        options = ["--json-schema", schema, "--dead-letter-topic", self.dead, "--no-compact", *mode]
        self.command = table_command(cluster, kind, self.path, self.topic, *options)

    def produce(self, *numbers, partition=0):
        records = [Record(b"%d" % n, (b"%d" if n >= 0 else b"bad %d") % n, partition) for n in numbers]
        send(self.cluster, self.topic, records)
        self.sent += numbers

    def save_checkpoint(self):
        shutil.copytree(self.checkpoint, self.saved)

    def restore_checkpoint(self):
        shutil.rmtree(self.checkpoint)
        shutil.copytree(self.saved, self.checkpoint)

    def recreate_topic(self):
        self.cluster.delete_topic(self.topic)
        make_topic(self.cluster, 1, name=self.topic)

    def check(self):
        rows = read_table(self.kind, self.path)["value"].to_pylist()
        assert sorted(rows) == sorted(n for n in self.sent if n >= 0)
        letters = [int(each.key()) for each in committed_records(self.cluster, self.dead)]
        assert sorted(letters) == sorted(n for n in self.sent if n < 0)


@both_modes
def test_a_restored_or_lost_checkpoint(job, kind, cluster, tmp_path, mode):
    pipeline = Pipeline(cluster, kind, tmp_path, mode)
    pipeline.produce(0)
    job.run(*pipeline.command)
    pipeline.save_checkpoint()
    pipeline.produce(1, -1)
    job.run(*pipeline.command)
    pipeline.restore_checkpoint()
    pipeline.produce(2, 3)
    assert job.run(*pipeline.command)["records"] == 2
    erase_history(job, kind, pipeline.path)
    shutil.rmtree(pipeline.checkpoint)
    cluster.add_partitions(pipeline.topic, 2)
    pipeline.produce(4, partition=1)
    assert job.run(*pipeline.command, "--option", "startingOffsets=latest")["records"] == 1
    pipeline.check()


@both_modes
def test_crashes_between_the_steps_of_a_batch(job, kind, cluster, tmp_path, mode):
    pipeline = Pipeline(cluster, kind, tmp_path, mode)
    pipeline.produce(-1)
    job.crash("letters", *pipeline.command)
    assert "is not an archive" in job.fail(
        "archive", pipeline.path, "--topics", pipeline.topic, "-b", cluster.bootstrap
    )
    shutil.rmtree(pipeline.checkpoint)
    pipeline.produce(0, -2, 1, -3)
    job.crash("commit", *pipeline.command)
    erase_history(job, kind, pipeline.path)
    pipeline.produce(-4, 2)
    job.run(*pipeline.command)
    pipeline.check()


def test_a_recreated_topic_is_detected_without_a_checkpoint(job, kind, cluster, tmp_path):
    pipeline = Pipeline(cluster, kind, tmp_path)
    pipeline.produce(-1, 0)
    job.run(*pipeline.command)
    shutil.rmtree(pipeline.checkpoint)
    pipeline.recreate_topic()
    pipeline.produce(-1, 0, 1)
    assert "was deleted and created again" in job.fail(*pipeline.command)
    tolerant = [*pipeline.command, "--option", "failOnDataLoss=false"]
    job.crash("letters", *tolerant)
    job.run(*tolerant)
    pipeline.check()


def test_a_table_that_was_rolled_back_catches_up(job, kind, cluster, tmp_path):
    pipeline = Pipeline(cluster, kind, tmp_path)
    pipeline.produce(0)
    job.run(*pipeline.command)
    back = way_back(job, kind, pipeline.path)
    pipeline.produce(1, -1)
    job.run(*pipeline.command)
    job.sql(back)
    assert job.run(*pipeline.command)["records"] == 1
    pipeline.check()
    if kind == "delta":  # an empty Iceberg table has no snapshot to return to
        job.sql(f"RESTORE {sql_name(job, kind, pipeline.path)} TO VERSION AS OF 0")
        assert job.run(*pipeline.command)["records"] == 2
        pipeline.check()


@pytest.mark.parametrize("release", since(KAFKA4_RELEASE))
def test_tables_and_checkpoints_of_a_release_continue(job, kind, cluster, tmp_path, release):
    environment = jar_environment(RELEASES[kind])
    source = source_of(release, tmp_path / "source")
    environment["PYTHONPATH"] = ":".join(
        str(source) if Path(each) == ROOT else each for each in environment["PYTHONPATH"].split(":")
    )
    cases = {}
    with driver(source, environment) as released:
        for case in ("replayed", "restored", "upsert"):
            (tmp_path / case).mkdir()
            pipeline = cases[case] = Pipeline(cluster, kind, tmp_path / case, ["--upsert"] * (case == "upsert"))
            pipeline.produce(0, -1)
            released.run(*pipeline.command)
            written = [each for name in ("_delta_log", "metadata") for each in pipeline.path.glob(f"{name}/*.json")]
            assert written
            assert any("odradek.offsets" in each.read_text() for each in written) == (release in since(TIERED_RELEASE))
            assert any("odradek.contract" in each.read_text() for each in written) == (release in since(SEALED_RELEASE))
        cases["restored"].save_checkpoint()
        cases["restored"].produce(1, -2)
        released.run(*cases["restored"].command)
    forget_last_commit(cases["replayed"].path, kind)
    cases["restored"].restore_checkpoint()
    shutil.rmtree(cases["upsert"].checkpoint)
    for pipeline in cases.values():
        pipeline.produce(2, -3, 3)
        assert job.run(*pipeline.command)["records"] == 2
        pipeline.check()
