"""A table continues exactly in a restored or migrated topic, unless it is ahead of it."""

import json

import pytest

from odradek.network.protocol.origin_tags import Ancestor
from tests.spark.tables import Record, committed_records, read_table, send, table_command, way_back
from tests.spark.test_table import job, kind  # noqa: F401
from tests.spark.test_table_recovery import Pipeline
from tests.spark.topics import copy_in_place, fill, make_topic
from tests.support.commands import run
from tests.support.moves import two_clusters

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
    assert "roll the table back" in error
    assert job.run(*live_command, "--option", "failOnDataLoss=false")["records"] == 2
    assert sorted(read_table(kind, live)["value"].to_pylist()) == [0, 1, 2, 3, 4, 99]


@pytest.mark.parametrize("has_history", [True, False], ids=["with the history", "from a backup of 0.13"])
def test_a_rollback_to_before_a_migration_after_a_later_restore(job, kind, cluster, tmp_path, has_history):
    pipeline = Pipeline(cluster, kind, tmp_path)

    def replace_by_copy(end, **fields):
        kept, pipeline.sent = pipeline.sent[:end], []
        copy_in_place(cluster, pipeline.topic, end, lambda: pipeline.produce(*kept), **fields)

    pipeline.produce(0, 1)
    job.run(*pipeline.command)
    back = way_back(job, kind, pipeline.path)
    with cluster.client() as client:
        original = Ancestor(client.topic(pipeline.topic).topic_id, (2,))
    replace_by_copy(2)
    pipeline.produce(2, -1, 99)
    job.run(*pipeline.command)
    replace_by_copy(4, may_lack=True, earlier=(original,) * has_history)
    pipeline.produce(3)
    job.sql(back)
    assert job.run(*pipeline.command)["records"] == 2
    pipeline.check()


def test_a_table_stays_exact_across_planned_switches_there_and_back(job, kind, zookeeper, tmp_path):
    path, sent = tmp_path / "table", []
    with two_clusters(zookeeper, tmp_path) as move:
        topic = make_topic(move.old, 2, **{"cleanup.policy": "delete"})

        def write(cluster):
            values = [b"%d" % number for number in range(len(sent), len(sent) + 4)]
            send(cluster, topic, [Record(b"k", each, at % 2) for at, each in enumerate(values)])
            send(cluster, topic, [Record(b"k", b"aborted")], abort=True)
            sent.extend(values)

        def switch(way):
            write(way.old)
            way.ok("--topic", topic, "--finish", "--close-source", "--transaction-wait-ms", "60s")
            write(way.new)

        def command(cluster):
            return table_command(cluster, kind, path, topic, "--no-compact")

        write(move.old)
        assert job.run(*command(move.old))["records"] == 4
        switch(move)
        assert job.run(*command(move.new))["records"] == 8
        assert f"topic {topic} is closed in this cluster" in job.fail(*command(move.old))
        for way in (move.back, move, move.back):  # the job does not run in between
            switch(way)
        assert job.run(*command(move.old))["records"] == 24
    assert sorted(read_table(kind, path)["value"].to_pylist()) == sorted(sent)


def own_stream(spark, path, checkpoint, options):
    """Returns the error, if any."""
    records = spark.readStream.format("odradek").options(**options).load()
    numbers = records.selectExpr("int(string(headers[0].value)) AS number")
    writer = numbers.writeStream.format("delta").option("checkpointLocation", checkpoint)
    try:
        writer.trigger(availableNow=True).start(path).awaitTermination()
    except Exception as error:
        return str(error)
    return None


@pytest.mark.parametrize("kind", ["delta"], indirect=True)
def test_the_advice_for_an_own_stream_loses_no_row(job, kind, cluster, tmp_path):
    topic, path, checkpoint = make_topic(cluster, 1), tmp_path / "table", tmp_path / "checkpoint"
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "includeHeaders": "true"}
    job.run("archive", tmp_path / "first", "--format", "delta", "--topics", topic, "-b", cluster.bootstrap)  # a session

    def stream(checkpoint, starts="earliest"):
        return job.call(own_stream, path, checkpoint, {**source, "startingOffsets": starts})

    for first, count in ((0, 60), (60, 90)):
        fill(cluster, topic, count, 1, first=first)
        assert stream(checkpoint) is None
    copy_in_place(cluster, topic, 120, lambda: fill(cluster, topic, 120, 1), may_lack=True)
    fill(cluster, topic, 10, 1, first=1000)
    history = job.sql(f"DESCRIBE HISTORY delta.`{path}`")[-1]
    job.sql(f"RESTORE delta.`{path}` TO VERSION AS OF {history['version']}")
    error = stream(checkpoint)
    assert "start the query with a new checkpoint, and set startingOffsets" in error
    assert "set failOnDataLoss" not in error

    offsets = (checkpoint / "offsets" / history["operationParameters"]["epochId"]).read_text().splitlines()[-1]
    assert json.loads(offsets)[topic] == {"0": 60}
    assert stream(tmp_path / "new checkpoint", offsets) is None
    rows = job.sql(f"SELECT number FROM delta.`{path}`")
    assert sorted(each["number"] for each in rows) == [*range(120), *range(1000, 1010)]


@pytest.mark.parametrize("kind", ["delta"], indirect=True)
def test_a_delta_archive_of_a_recreated_topic_is_restored_in_order(job, kind, cluster, tmp_path):
    topic, server = make_topic(cluster, 1), ["-b", cluster.bootstrap]
    command = ["archive", tmp_path, "--format", "delta", "--topics", topic, *server, "--no-compact"]
    send(cluster, topic, [Record(b"b", b"old"), Record(b"a", b"old")])
    job.run(*command)
    cluster.delete_topic(topic)
    send(cluster, make_topic(cluster, 1, name=topic), [Record(b"a", b"new")])
    job.run(*command, "--option", "failOnDataLoss=false")
    job.run("restore", tmp_path, "--to", f"{topic}-again", *server)
    assert [each.value() for each in committed_records(cluster, f"{topic}-again")] == [b"old", b"old", b"new"]
