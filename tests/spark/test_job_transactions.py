"""Queries and jobs on a topic with aborted transactions."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from odradek.spark_jobs.jobs import mirror, windowed_counts
from tests.spark.test_mirror import commit, committed
from tests.spark.topics import in_order, make_topic, reader, remove_from_checkpoint
from tests.support.cluster import Cluster
from tests.support.polling import eventually


def transact(producer: Producer, topic: str, name: str, count: int, end: str, is_begun: bool = False) -> None:
    if not is_begun:
        producer.begin_transaction()
    for number in range(count):
        producer.produce(topic, f"{name}{number}", name, partition=0, timestamp=1_700_000_000_000)
    assert producer.flush(30) == 0
    if end != "open":
        getattr(producer, f"{end}_transaction")(30)


@pytest.fixture
def transactions(cluster: Cluster) -> tuple[Producer, str]:
    """Committed records at offsets 0-69 and 74-75, aborted ones at 71-72 and 77, and an open transaction at 79."""
    topic = make_topic(cluster, 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic, "retry.backoff.ms": 10})
    producer.init_transactions(60)
    for step in (("a", 70, "commit"), ("x", 2, "abort"), ("b", 2, "commit"), ("y", 1, "abort"), ("c", 1, "open")):
        transact(producer, topic, *step)
    return producer, topic


def values(spark: Any, cluster: Cluster, topic: str) -> list[str]:
    return [bytes(row.value).decode() for row in in_order(reader(spark, cluster, topic).collect())]


@pytest.mark.parametrize("is_committed", [True, False], ids=["committed", "planned"])
def test_a_checkpoint_of_the_former_default_waits_for_its_transaction(
    spark, cluster, transactions, tmp_path, is_committed
):
    producer, topic = transactions
    assert values(spark, cluster, topic) == [*(f"a{number}" for number in range(70)), "b0", "b1"]
    seen = []

    def start(**options):
        source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
        frame = spark.readStream.format("odradek").load(**source, **options)
        writer = frame.writeStream.foreachBatch(lambda rows, _: seen.extend(row.offset for row in rows.collect()))
        return writer.option("checkpointLocation", str(tmp_path)).start()

    query = start(**{"kafka.isolation.level": "read_uncommitted"})
    query.processAllAvailable()
    query.stop()
    assert seen[-1] == 79
    if not is_committed:
        remove_from_checkpoint(tmp_path, "commits", 0)
    seen.clear()
    query = start(**{"kafkaConsumer.pollTimeoutMs": "2000"})
    try:
        assert not query.awaitTermination(10)
        transact(producer, topic, "d", 1, "commit", is_begun=True)
        eventually(lambda: query.exception() or 80 in seen, "the record after the checkpoint")
    finally:
        query.stop()
    assert seen == ([80] if is_committed else [*range(70), 74, 75, 79, 80])


def test_mirror_copies_committed_records(
    spark: Any, cluster: Cluster, transactions: tuple[Producer, str], tmp_path: Path
) -> None:
    producer, topic = transactions
    copy = f"copy.{topic}"
    arguments = ["--topics", topic, "-b", cluster.bootstrap, "--to", cluster.bootstrap, "--prefix", "copy."]
    arguments += ["--state", str(tmp_path), "--groups", f"{topic}-.*"]

    def run(**offsets: int) -> dict[str, int]:
        for name, offset in offsets.items():
            commit(cluster, f"{topic}-{name}", topic, {0: offset})
        done = CliRunner().invoke(mirror.main, arguments, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return {name: committed(cluster, f"{topic}-{name}")[copy, 0] for name in offsets}

    # A group among the markers reads records again; one that has read the last committed record reads none again.
    assert run(behind=75, last=76, past=79) == {"behind": 0, "last": 72, "past": 72}
    first = [*(f"a{number}" for number in range(70)), "b0", "b1"]
    assert values(spark, cluster, copy) == first
    producer.commit_transaction(30)
    transact(producer, topic, "z", 1, "abort")
    assert run(behind=79, last=80) == {"behind": 72, "last": 73}
    assert values(spark, cluster, copy) == [*first, "c0"]


def test_windowed_counts_counts_committed_records(
    spark: Any, cluster: Cluster, transactions: tuple[Producer, str], tmp_path: Path
) -> None:
    producer, topic = transactions
    output = make_topic(cluster, 1)
    arguments = [topic, output, "-b", cluster.bootstrap, "--checkpoint", str(tmp_path), "--once"]
    done = CliRunner().invoke(windowed_counts.main, arguments, catch_exceptions=False)
    producer.abort_transaction(30)
    assert done.exit_code == 0, done.output
    counts = [json.loads(each) for each in values(spark, cluster, output)]
    assert {each["key"]: each["count"] for each in counts} == {"a": 70, "b": 2}
