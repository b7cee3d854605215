"""The source and the sink through Spark Connect, whose tasks do not know the query or batch of a foreachBatch."""

import pytest

from odradek.spark_jobs.tables.formats.upsert import detached
from odradek.spark_jobs.tables.writing.run import own_session
from tests.spark.connect import connected, running_connect
from tests.spark.test_effectively_once import ONCE, seen
from tests.spark.test_stream import stream
from tests.spark.topics import fill, make_topic


@pytest.fixture(scope="module")
def remote(tmp_path_factory):
    with running_connect(tmp_path_factory.mktemp("connect")) as url, connected(url) as session:
        yield session


def copy_in_two_batches(remote, cluster, checkpoint, *, numbered):
    """Writes each batch twice, with the options that suit rows which differ from run to run."""
    source, target = make_topic(cluster, 1), make_topic(cluster, 1)
    fill(cluster, source, 10, 1)
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": target, **ONCE}
    options |= {"odradek.write.id": target, "odradek.replay.check": "count"}

    def write(frame, batch):
        writer = frame.selectExpr("uuid() value").write.format("odradek").mode("append").options(**options)
        for _ in range(2):
            (writer.option("odradek.batch.id", batch) if numbered else writer).save()

    frame = stream(remote, cluster, source, startingOffsets="earliest", maxOffsetsPerTrigger="5")
    writer = frame.writeStream.foreachBatch(write).option("checkpointLocation", str(checkpoint))
    assert writer.trigger(availableNow=True).start().awaitTermination(240)
    return seen(remote, cluster, target)


def test_foreach_batch_writes_each_row_once_with_the_batch_id(remote, cluster, tmp_path):
    assert len(copy_in_two_batches(remote, cluster, tmp_path, numbered=True)) == 10


def test_foreach_batch_without_the_batch_id_fails_and_names_the_option(remote, cluster, tmp_path):
    with pytest.raises(Exception, match=r"set odradek\.batch\.id to the batch id"):
        copy_in_two_batches(remote, cluster, tmp_path, numbered=False)


def test_a_batch_job_is_repeated_only_if_its_rows_show_that_it_is_the_same(remote, cluster):
    topic = make_topic(cluster, 1)
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, "odradek.write.id": topic, **ONCE}
    writer = remote.range(0, 5, 1, 1).selectExpr("string(id) value").write.format("odradek").mode("append")
    for _ in range(2):
        writer.options(**options).save()
    with pytest.raises(Exception, match=r"set odradek\.batch\.id to 0"):
        writer.option("odradek.replay.check", "count").save()
    assert seen(remote, cluster, topic) == list("01234")


def test_a_table_job_can_join_detached_rows_in_its_own_session(remote, monkeypatch):
    monkeypatch.setattr(type(remote), "_default_session", remote)  # as in a job
    remote.conf.get("spark.sql.shuffle.partitions")  # the server can clone only a session that was used
    with own_session(remote) as session:
        assert session.range(3).join(detached(session.range(2)), "id", "left_anti").count() == 1
    assert type(remote).active() is remote
