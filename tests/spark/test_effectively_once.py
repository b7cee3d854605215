"""The sink that is effectively once through real Spark: streams, batches of foreachBatch, batch jobs, and kills.

Task by task it is tested in tests/contract/test_spark_sink.py; hundreds of kills: ``python -m tests.spark.kills``.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from odradek.client.transaction import Transaction
from tests.spark.kills import ROUND_RECORDS, run
from tests.spark.test_stream import stream
from tests.spark.topics import fill, make_topic, open_on, reader
from tests.support.cluster import CLOCK, Cluster

ONCE = {"odradek.delivery": "effectively-once"}


def seen(spark: Any, cluster: Cluster, topic: str) -> list[str]:
    frame = reader(spark, cluster, topic, **{"kafka.isolation.level": "read_committed"})
    return sorted(row.value for row in frame.selectExpr("cast(value as string) value").collect())


def test_a_batch_that_spark_forgot_is_not_written_again(spark: Any, three: Cluster, tmp_path: Path) -> None:
    """As after a crash between the transactions and Spark's own commit: the newest commit is taken away."""
    source, target = make_topic(three, replicas=3), make_topic(three, replicas=3)
    fill(three, source, 90)
    frame = stream(spark, three, source, startingOffsets="earliest", maxOffsetsPerTrigger="30").selectExpr(
        "concat(partition, '-', offset) value"
    )
    options = {"kafka.bootstrap.servers": three.bootstrap, "topic": target, **ONCE}
    writer = frame.writeStream.format("odradek").options(**options).option("checkpointLocation", str(tmp_path))
    for _ in range(2):
        query = writer.trigger(availableNow=True).start()
        assert query.awaitTermination(120)
        newest = max((tmp_path / "commits").glob("[0-9]*"), key=lambda each: int(each.name))
        assert int(newest.name) >= 2
        for each in (newest, newest.with_name(f".{newest.name}.crc")):
            each.unlink(missing_ok=True)
    assert seen(spark, three, target) == sorted(f"{p}-{offset}" for p in range(3) for offset in range(30))


def test_batches_and_their_names(spark: Any, cluster: Cluster, tmp_path: Path) -> None:
    """A batch job that is run again under its name, and two writes in one foreachBatch."""
    first, second, third = (make_topic(cluster) for _ in range(3))
    options = {"kafka.bootstrap.servers": cluster.bootstrap, **ONCE}
    rows = spark.range(0, 20, 1, 2).selectExpr("cast(id as string) value")

    def write(frame: Any, topic: str, **more: str) -> None:
        frame.write.format("odradek").mode("append").options(**options, **more).option("topic", topic).save()

    with pytest.raises(Exception, match=r"needs odradek\.write\.id outside a streaming query"):
        write(rows, first)
    for _ in range(2):
        write(rows, first, **{"odradek.write.id": f"daily-{first}"})
    assert len(seen(spark, cluster, first)) == 20
    with pytest.raises(Exception, match="committed with 20 records but replayed with 10"):
        write(rows.limit(10).repartition(2), first, **{"odradek.write.id": f"daily-{first}"})

    def both(frame: Any, _: int) -> None:
        values = frame.selectExpr("cast(offset as string) value")
        for _ in range(2):
            write(values, second)
            write(values, third, **{"odradek.write.id": "third"})

    fill(cluster, first, 6)
    frame = stream(spark, cluster, first, startingOffsets="earliest")
    query = frame.writeStream.foreachBatch(both).option("checkpointLocation", str(tmp_path)).trigger(availableNow=True)
    query = query.start()
    assert query.awaitTermination(120)
    expected = reader(spark, cluster, first).count()
    assert expected == 26
    assert len(seen(spark, cluster, second)) == len(seen(spark, cluster, third)) == expected


def three_batches(spark, checkpoint, function):
    """Runs a function on 60 numbers, 20 at a time, from where the checkpoint has stopped."""
    if not (source := checkpoint / "source").exists():
        source.mkdir()
        for batch in range(3):
            (source / f"{batch}.txt").write_text("".join(f"{20 * batch + each}\n" for each in range(20)))
    frame = spark.readStream.option("maxFilesPerTrigger", 1).text(str(source))
    writer = frame.writeStream.foreachBatch(function).option("checkpointLocation", str(checkpoint / "query"))
    assert writer.trigger(availableNow=True).start().awaitTermination(240)


@pytest.mark.parametrize("check", ["content", "count"])
def test_writes_from_a_thread_pool_need_the_batch_id(spark, cluster, tmp_path, check):
    topics = [make_topic(cluster, 1) for _ in range(2)]
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "odradek.replay.check": check, **ONCE}

    def in_pool(frame, more):
        def write(topic):
            frame.write.format("odradek").save(**options, **more, topic=topic, **{"odradek.write.id": topic})

        with ThreadPoolExecutor(2) as pool:
            list(pool.map(write, topics))

    with pytest.raises(Exception, match=r"set odradek\.batch\.id to the batch id") as failure:
        three_batches(spark, tmp_path, lambda frame, _: in_pool(frame, {}))
    assert "replay.check" not in str(failure.value)
    three_batches(spark, tmp_path, lambda frame, batch: in_pool(frame, {"odradek.batch.id": batch}))
    assert [seen(spark, cluster, each) for each in topics] == [sorted(map(str, range(60)))] * 2


def test_a_second_topic_needs_its_own_write_id(spark, cluster, tmp_path):
    first, second = (make_topic(cluster, 1) for _ in range(2))
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "odradek.replay.check": "count", **ONCE}

    def both(frame, more):
        frame.write.format("odradek").save(**options, topic=first)
        frame.write.format("odradek").save(**options, **more, topic=second)

    with pytest.raises(Exception, match=r"give this write its own odradek\.write\.id"):
        three_batches(spark, tmp_path, lambda frame, _: both(frame, {}))
    three_batches(spark, tmp_path, lambda frame, _: both(frame, {"odradek.write.id": "second"}))
    assert [seen(spark, cluster, each) for each in (first, second)] == [sorted(map(str, range(60)))] * 2


def test_a_batch_job_is_replayed_by_count_unless_a_stream_is_active(spark, cluster):
    topic = make_topic(cluster, 1)
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, "odradek.write.id": topic, **ONCE}

    def write(**more):
        rows = spark.range(0, 5, 1, 1).selectExpr("uuid() value")
        rows.write.format("odradek").save(**options, **more, **{"odradek.replay.check": "count"})

    write()
    query = spark.readStream.format("rate").load().writeStream.format("noop").trigger(processingTime="1 hour").start()
    try:
        with pytest.raises(Exception, match=r"odradek\.batch\.id"):
            write()
        write(**{"odradek.batch.id": 0})
    finally:
        query.stop()
    write()
    assert len(seen(spark, cluster, topic)) == 5


def test_another_cut_is_a_replay_and_a_second_write_is_none(spark, cluster, tmp_path):
    topic, other = (make_topic(cluster, 1) for _ in range(2))
    options = {"kafka.bootstrap.servers": cluster.bootstrap, **ONCE}
    for tasks in (2, 3, 1):
        rows = spark.range(0, 60, 1, 2).repartitionByRange(tasks, "id").selectExpr("string(id) value")
        rows.write.format("odradek").save(**options, topic=topic, **{"odradek.write.id": topic})
    assert seen(spark, cluster, topic) == sorted(map(str, range(60)))

    def twice(frame, _):
        for rows in (frame, frame.selectExpr("concat(value, '!') value")):
            rows.write.format("odradek").save(**options, topic=other, **{"odradek.replay.check": "count"})

    for _ in range(2):
        with pytest.raises(Exception, match=r"batch 0 .* was already written in this run of the query"):
            three_batches(spark, tmp_path, twice)
    assert len(seen(spark, cluster, other)) == 20


def leave_open(client, transactional_id, topic):
    """As a task of a killed driver."""
    transaction = Transaction(client, CLOCK, transactional_id, 30_000)
    transaction.begin(900_000)
    transaction.enlist([(topic, 0)])


def test_a_job_with_fewer_tasks_ends_what_a_killed_run_left(spark, cluster):
    topic = make_topic(cluster, 1)
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, "odradek.write.id": topic, **ONCE}
    with cluster.client() as client:
        for task in range(4):
            leave_open(client, f"odradek-{topic}-{task}", topic)
        spark.range(0, 8000, 1, 2).selectExpr("string(id) value").write.format("odradek").save(**options)
        assert open_on(client, topic) == []


@pytest.mark.parametrize("is_sink", [True, False], ids=["sink", "foreachBatch"])
def test_a_stream_looks_for_an_earlier_run_only_when_it_starts(spark, cluster, tmp_path, is_sink):
    topic, source = make_topic(cluster, 1), tmp_path / "source"
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic, **ONCE}
    source.mkdir()
    writer = spark.readStream.text(str(source)).writeStream.option("checkpointLocation", str(tmp_path / "query"))
    if is_sink:
        writer.format("odradek").options(**options)
    else:
        writer.foreachBatch(lambda frame, _: frame.write.format("odradek").save(**options))

    def batch(query, name):
        (tmp_path / name).write_text(name)
        (tmp_path / name).rename(source / name)
        query.processAllAvailable()

    with cluster.client() as client, ExitStack() as stack:
        stack.callback((query := writer.start()).stop)
        batch(query, "a")
        leave_open(client, surplus := f"odradek-{query.id}-5", topic)
        batch(query, "b")
        assert open_on(client, topic) == [surplus]
        query.stop()
        stack.callback((query := writer.start()).stop)
        batch(query, "c")
        assert open_on(client, topic) == []


@pytest.mark.timeout(600)  # starts Spark three times
def test_kills(cluster: Cluster, tmp_path: Path) -> None:
    result = run(cluster, tmp_path, 4)
    assert (result.lost, result.doubled, result.written) == (0, 0, 8 * ROUND_RECORDS)
    assert result.killed.total() == 4
