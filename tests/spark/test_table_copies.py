"""A table continues exactly in a topic that `odradek backup restore` has brought back, unless it is ahead of it."""

from tests.spark.tables import read_table
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.test_table_recovery import Pipeline
from tests.support.commands import run

# ruff: noqa: F811


def test_tables_behind_and_ahead_of_a_backup(job, kind, cluster, tmp_path):
    pipeline, live, place = Pipeline(cluster, kind, tmp_path), tmp_path / "live", tmp_path / "backup"
    live_command = [live if each == pipeline.path else each for each in pipeline.command]

    def backup(command):
        done = run("backup", command, str(place), "--topic", pipeline.topic, "-b", cluster.bootstrap)
        assert done.code == 0, done.err

    pipeline.produce(0, 1)
    job.run(*pipeline.command)
    pipeline.produce(2, -1)
    job.crash("letters", *pipeline.command)
    backup("create")
    pipeline.produce(99)
    pipeline.sent.remove(99)  # it is lost with the topic
    live_command[live_command.index(pipeline.dead)] += "-live"
    job.run(*live_command)

    cluster.delete_topic(pipeline.topic)
    backup("restore")
    pipeline.produce(3, 4)
    assert job.run(*pipeline.command)["records"] == 3
    pipeline.check()

    error = job.fail(*live_command)
    assert f"it has read {pipeline.topic}-0 up to offset 5, but the copy has those records only up to 4" in error
    assert job.run(*live_command, "--option", "failOnDataLoss=false")["records"] == 2
    assert sorted(read_table(kind, live)["value"].to_pylist()) == [0, 1, 2, 3, 4, 99]
