"""Spark reads tiered topics from a folder and from SeaweedFS, beside a real broker and without it."""

import contextlib
import io
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.log.remote.manifest_format import load
from odradek.log.remote.store.layout import places
from odradek.spark_jobs.options.read import ReadOptions
from tests.spark.s3 import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, s3_server
from tests.spark.topics import delete_records
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.polling import eventually
from tests.support.tiered_records import consumed, transact, wait_uploaded
from tests.support.tiering import QUICK, TIERED_TOPIC

STORE = "odradek.remote.store"
LEVELS = ("read_uncommitted", "read_committed")


class Tiered:
    """One broker and its store. `orders` has two partitions, most of which are only in the store."""

    def __init__(self, cluster, store_options):
        self.cluster = cluster
        self.alone = {**store_options, "odradek.remote.split.bytes": "40000"}
        self.brokers = {"kafka.bootstrap.servers": cluster.bootstrap}
        self.both = self.alone | self.brokers
        self.store = ReadOptions.parse({**store_options, "subscribe": "orders"}, streaming=False).store.open()
        self.ends = self.fill("orders")

    def fill(self, topic):
        self.cluster.create_topic(topic, partitions=2, configs=TIERED_TOPIC)
        transact(self.cluster, topic, 2, 14)
        return wait_uploaded(self.cluster, topic, 2)

    def manifests(self, topic):
        with self.cluster.client() as client:
            found = places(self.store, client.metadata([]).cluster_id, topic)
        return {place: load(self.store, place).manifest for place in found}


@pytest.fixture(scope="module", params=["folder", "s3"])
def tiered(request, zookeeper, tmp_path_factory):
    place = tmp_path_factory.mktemp("tiered")
    with contextlib.ExitStack() as stack:
        options = {STORE: tmp_path_factory.mktemp("store").as_uri()}
        if request.param == "s3":
            endpoint = stack.enter_context(s3_server()).endpoint
            login = {
                "endpoint": endpoint,
                "region": REGION,
                "access.key.id": ACCESS_KEY,
                "secret.access.key": SECRET_KEY,
            }
            options = {STORE: f"s3://{BUCKET}/tiered", **{f"{STORE}.{key}": value for key, value in login.items()}}
        settings = QUICK | options | {"odradek.remote.delete.delay.ms": "0"}
        chroot = f"{zookeeper}/spark-tiered-{request.param}"
        yield Tiered(stack.enter_context(running_cluster(["odradek"], place, chroot, settings)), options)


def read(spark, options, level=LEVELS[0], topic="orders"):
    given = {**options, "subscribe": topic, "includeHeaders": "true", "kafka.isolation.level": level}
    return spark.read.format("odradek").options(**given).load()


def rows(frame):
    return sorted(frame.collect(), key=lambda row: (row.partition, row.offset))


def brief(found):
    return [(row.partition, row.offset, bytes(row.value)) for row in found]


def expected(tiered, level, topic="orders"):
    return [(*row[:2], row[3]) for row in consumed(tiered.cluster, topic, 2, level == "read_committed")]


@pytest.mark.parametrize("level", LEVELS)
def test_a_batch_read_has_the_rows_of_the_brokers(spark, tiered, level):
    frame = read(spark, tiered.both, level)
    found = rows(frame)
    assert found == rows(read(spark, tiered.brokers, level))
    assert brief(found) == expected(tiered, level)
    assert frame.rdd.getNumPartitions() >= 4


def test_a_stream_has_them_too_and_shows_no_key(spark, tiered, tmp_path):
    options = {**tiered.both, "subscribe": "orders", "startingOffsets": "earliest", "maxOffsetsPerTrigger": "250"}
    stream = spark.readStream.format("odradek").options(**options, **{"kafka.isolation.level": LEVELS[1]}).load()
    writer = stream.writeStream.option("checkpointLocation", str(tmp_path / "checkpoint")).trigger(availableNow=True)
    query = writer.start(str(tmp_path / "out"), format="parquet")
    assert query.awaitTermination(300)
    assert brief(rows(spark.read.parquet(str(tmp_path / "out")))) == expected(tiered, LEVELS[1])
    with contextlib.redirect_stdout(io.StringIO()) as plans:
        query.explain(True)
        for mode in ("extended", "formatted"):
            read(spark, tiered.both).explain(mode)
    files = [path.read_text(errors="replace") for path in (tmp_path / "checkpoint").rglob("*") if path.is_file()]
    shown = " ".join([plans.getvalue(), *(each.json for each in query.recentProgress), *files])
    assert "orders" in shown
    assert [key for key in (ACCESS_KEY, SECRET_KEY) if key in shown] == []


def test_reads_while_records_are_deleted_have_no_wrong_row_and_miss_no_retained_one(spark, tiered):
    ends = tiered.fill(topic := wire.fresh_name())
    before = expected(tiered, LEVELS[1], topic)
    frame = read(spark, {**tiered.both, "failOnDataLoss": "false"}, LEVELS[1], topic)

    def delete():
        for offset in range(0, ends[0] - 20, 5):
            delete_records(tiered.cluster, topic, 0, offset)
            wire.pause(0.2)

    with ThreadPoolExecutor(1) as pool:
        deleting, results = pool.submit(delete), [brief(rows(frame))]
        while not deleting.done():
            results.append(brief(rows(frame)))
        deleting.result()
    after = expected(tiered, LEVELS[1], topic)
    assert all(set(after) <= set(found) <= set(before) and len(found) == len(set(found)) for found in results)
    assert brief(rows(frame)) == after != before


def test_a_damaged_object_fails_the_query(spark, tiered):
    tiered.fill(topic := wire.fresh_name())
    place, manifest = tiered.manifests(topic).popitem()
    key = place.key(manifest.segments[1].name, "00000.log")
    tiered.store.put(key, tiered.store.get(key).data[:-1] + b"?")
    with pytest.raises(Exception, match=f"Damaged: {key} is truncated or has a wrong checksum"):
        read(spark, {**tiered.both, "failOnDataLoss": "false"}, topic=topic).collect()


def test_the_history_is_read_with_every_broker_stopped(spark, tiered):
    manifests = list(tiered.manifests("orders").values())
    limits = dict(zip(LEVELS, (tiered.ends, [each.stable_offset for each in manifests]), strict=True))
    wanted = {level: [row for row in expected(tiered, level) if row[1] < limits[level][row[0]]] for level in LEVELS}
    tiered.cluster.brokers[0].stop()
    try:
        for level in LEVELS:
            assert brief(rows(read(spark, tiered.alone, level))) == wanted[level] != []
    finally:
        tiered.cluster.start()
        eventually(lambda: wire.list_offset(tiered.cluster.brokers[0], "orders", -1).offset > 0, "the leader")
