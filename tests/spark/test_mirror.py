"""Topics and groups copied to another cluster, and gone on with where they were."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource
from pyspark.sql import DataFrameWriter

from odradek.spark_jobs.jobs import mirror as mirror_job
from odradek.spark_jobs.jobs.mirror import Mirror
from tests.spark.topics import fill, in_order, make_topic, reader
from tests.support.cluster import Cluster, running_cluster

COLUMNS = ["key", "value", "headers", "partition", "timestamp", "offset"]


GROUPS_AT_ONCE = {"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "1"}


@pytest.fixture(scope="module")
def here(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(["odradek"], tmp_path_factory.mktemp("here"), f"{zookeeper}/here", GROUPS_AT_ONCE) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def there(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(
        ["odradek"], tmp_path_factory.mktemp("there"), f"{zookeeper}/there", GROUPS_AT_ONCE
    ) as cluster:
        yield cluster


def commit(cluster: Cluster, group: str, topic: str, offsets: dict[int, int]) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    partitions = [TopicPartition(topic, partition, offset) for partition, offset in offsets.items()]
    for future in admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, partitions)]).values():
        future.result(30)


def committed(cluster: Cluster, group: str) -> dict[tuple[str, int], int]:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    (future,) = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]).values()
    return {(each.topic, each.partition): each.offset for each in future.result(30).topic_partitions}


def topic_config(cluster: Cluster, topic: str, name: str) -> str:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    (future,) = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, topic)]).values()
    value: str = future.result(30)[name].value
    return value


def cut(cluster: Cluster, topic: str, offset: int) -> None:
    """Delete what is before an offset, so that copies do not have the offsets of what they are copies of."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for future in admin.delete_records([TopicPartition(topic, p, offset) for p in range(3)]).values():
        future.result(30)


def records(spark: Any, cluster: Cluster, topic: str) -> list[tuple[Any, ...]]:
    rows = in_order(reader(spark, cluster, topic, includeHeaders="true").select(COLUMNS).collect())
    return [tuple(row)[:-1] for row in rows]


def test_topics_and_groups_are_copied_and_gone_on_with(
    spark: Any, here: Cluster, there: Cluster, tmp_path: Path
) -> None:
    topic, group = make_topic(here, 3, 1, **{"max.message.bytes": "2000000", "min.insync.replicas": "1"}), "movers"
    fill(here, topic, 300)
    cut(here, topic, 30)
    commit(here, group, topic, {0: 40, 1: 100})
    commit(here, "others", topic, {0: 50})
    arguments = ["--topics", topic, "-b", here.bootstrap, "--to", there.bootstrap, "--state", str(tmp_path)]
    arguments += ["--groups", "mov.*", "--json"]

    def run() -> Any:
        done = CliRunner().invoke(mirror_job.main, arguments, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        return done.stderr

    assert "created with 3 partitions" in run()
    assert records(spark, there, topic) == records(spark, here, topic)
    assert len(records(spark, there, topic)) == 210
    assert topic_config(there, topic, "max.message.bytes") == "2000000"
    assert committed(there, group) == {(topic, 0): 10, (topic, 1): 70}
    # The source grows, the group reads on; in the target it is ahead in one partition.
    here.add_partitions(topic, 4)
    fill(here, topic, 100, 4, first=300)
    commit(here, group, topic, {0: 110, 1: 110, 3: 5})
    commit(there, group, topic, {1: 95})
    assert "grew from 3 to 4 partitions" in run()
    assert records(spark, there, topic) == records(spark, here, topic)
    assert committed(there, group) == {(topic, 0): 80, (topic, 1): 95, (topic, 3): 5}
    # Nothing new: nothing is written.
    run()
    assert len(records(spark, there, topic)) == 310
    assert committed(there, "others") == {}


class Copy:
    """A topic of three partitions, and its mirror under a prefix."""

    def __init__(self, spark, here, there, state):
        self.spark, self.here, self.there, self.state = spark, here, there, state
        self.topic = make_topic(here)
        self.name = f"east.{self.topic}"

    def run(self):
        source = {"kafka.bootstrap.servers": self.here.bootstrap, "subscribe": self.topic}
        target = {"kafka.bootstrap.servers": self.there.bootstrap}
        mirror = Mirror(self.spark, str(self.state), source, target, prefix="east.", groups=self.topic)
        return mirror_job.run(mirror, None)["records"]

    def kill_after(self, records, monkeypatch):
        """A run that ends when it has written this many records."""
        frames = type(self.spark.range(1))
        save = DataFrameWriter.save

        def killed(writer):
            save(writer)
            raise OSError("killed")

        with monkeypatch.context() as patch:
            patch.setattr(frames, "observe", lambda frame, *_: frame.where(f"offset < {records // 3}"))
            patch.setattr(DataFrameWriter, "save", killed)
            with pytest.raises(Exception, match="killed"):
                self.run()

    def is_equal(self):
        return records(self.spark, self.there, self.name) == records(self.spark, self.here, self.topic)


@pytest.fixture
def copy(spark, here, there, tmp_path):
    return Copy(spark, here, there, tmp_path / "state")


def test_a_killed_mirror_doubles_nothing(copy, here, there, monkeypatch):
    fill(here, copy.topic, 30)
    commit(here, copy.topic, copy.topic, {0: 4, 1: 8})
    copy.kill_after(18, monkeypatch)
    assert committed(there, copy.topic) == {}
    assert copy.run() == 12
    assert copy.is_equal()
    assert committed(there, copy.topic) == {(copy.name, 0): 4, (copy.name, 1): 8}
    # Another producer writes to the target, and the next run is killed when it has written all.
    fill(there, copy.name, 3, first=999)
    fill(here, copy.topic, 30, first=30)
    copy.kill_after(60, monkeypatch)
    assert copy.run() == 0
    assert len(records(copy.spark, there, copy.name)) == 63


def test_aborted_copies_do_not_count(copy, here, there):
    """A killed mirror with the target option odradek.delivery=effectively-once leaves them."""
    make_topic(there, name=copy.name)
    source = Producer({"bootstrap.servers": here.bootstrap})
    target = Producer({"bootstrap.servers": there.bootstrap, "transactional.id": copy.name})
    target.init_transactions(60)
    target.begin_transaction()
    for producer, topic in ((source, copy.topic), (target, copy.name)):
        producer.produce(topic, b"paid", partition=0, timestamp=1_700_000_000_000)
        assert producer.flush(60) == 0
    target.abort_transaction(60)
    assert copy.run() == 1


def as_release_0_11(state):
    *_, newest = sorted((state / "offsets").glob("*.json"))
    batch = max(int(each.name) for each in (state / "checkpoint" / "commits").glob("[0-9]*"))
    table = json.loads(newest.read_text())["table"]
    shutil.rmtree(state / "offsets")
    (state / "offsets").mkdir()
    (state / "offsets" / f"{batch:012d}.json").write_text(json.dumps({"batch": batch, "table": table}))


def test_a_mirror_continues_by_offsets(copy, here, tmp_path):
    checkpoint, saved = copy.state / "checkpoint", tmp_path / "saved"

    def more(first):
        fill(here, copy.topic, 6, first=first)
        return copy.run()

    assert more(0) == 6
    shutil.copytree(checkpoint, saved)
    as_release_0_11(copy.state)
    assert more(6) == 6
    shutil.rmtree(checkpoint)
    assert more(12) == 6
    shutil.rmtree(checkpoint)
    shutil.copytree(saved, checkpoint)
    assert more(18) == 6
    as_release_0_11(copy.state)
    shutil.rmtree(checkpoint)
    assert more(24) == 6
    shutil.rmtree(copy.state)
    assert more(30) == 6
    assert copy.is_equal()


def test_a_cluster_is_not_copied_into_itself(spark: Any, here: Cluster, tmp_path: Path) -> None:
    arguments = ["--topics", "any", "-b", here.bootstrap, "--to", here.bootstrap, "--state", str(tmp_path)]
    done = CliRunner().invoke(mirror_job.main, arguments)
    assert (done.exit_code, "use --prefix" in done.output or "with --prefix" in done.output) == (1, True)
