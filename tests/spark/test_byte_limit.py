"""`maxBytesPerTrigger` with the samples of real brokers."""

import random

import pytest
from confluent_kafka import Producer
from pyspark.sql import functions as f

from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.planning import Range, to_json
from odradek.spark_jobs.connector.offsets.sizes import ByteLimit, Sample
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.timer.clock import SystemClock
from tests.spark.test_same_rows import source
from tests.spark.topics import delete_records, make_topic, reader
from tests.support.polling import eventually
from tests.support.transactions import transactional_producer
from tests.unit.spark_jobs.made_up import read_options

SIZE = 100_000


def produce(cluster, topic, count, partitions, codec):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": codec})
    for number in range(count):
        producer.produce(topic, bytes(SIZE), partition=number % partitions)
    assert producer.flush(60) == 0


def produce_in_order(cluster, sizes, partitions):
    """Create a topic with a record of each size, a second apart and in turns over the partitions."""
    topic = make_topic(cluster, partitions)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.size": 16_384, "linger.ms": 50})
    for number, size in enumerate(sizes):
        producer.produce(topic, bytes(size), partition=number % partitions, timestamp=1_700_000_000_000 + 1000 * number)
        producer.poll(0)
    assert producer.flush(120) == 0
    return topic


def mixed(seed, count, share, size):
    return random.Random(seed).choices([200, size], [1 - share, share], k=count)


@pytest.mark.parametrize("seed", range(2))
def test_windowed_counts_under_both_limits_are_those_of_a_batch_read(spark, cluster, tmp_path, seed):
    draw = random.Random(seed)
    topic = produce_in_order(cluster, mixed(seed, 60_000, 0.05, 20_000 // (1 + seed)), draw.choice([4, 6, 6]))
    window = f.window("timestamp", "1 minute").alias("window")
    expected = dict(reader(spark, cluster, topic, columns="timestamp").groupBy(window).count().collect())
    for option, limit in {"maxBytesPerTrigger": "8m", "maxOffsetsPerTrigger": draw.randint(10_000, 20_000)}.items():
        counts = {}
        records = source(spark, cluster, subscribe=topic, startingOffsets="earliest", **{option: limit})
        writer = records.withWatermark("timestamp", "10 minutes").groupBy(window).count().writeStream
        writer = writer.outputMode("update").foreachBatch(lambda rows, _, counts=counts: counts.update(rows.collect()))
        writer.option("checkpointLocation", str(tmp_path / option)).trigger(
            availableNow=True
        ).start().awaitTermination()
        assert sum(counts.values()) == 60_000, option
        assert counts == expected, option


@pytest.mark.parametrize(
    ("sizes", "partitions"),
    [(mixed(0, 60_000, 0.01, 100_000), 6), ([200] * 61_234 + [250_000] * 300 + [200] * 38_766, 1)],
    ids=["one in a hundred", "a short run"],
)
def test_rare_large_records_are_counted(cluster, sizes, partitions):
    topic = produce_in_order(cluster, sizes, partitions)
    given = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "maxBytesPerTrigger": "8m"}
    options, batches = read_options(streaming=True, **given), []
    with ClusterMetadata(options) as metadata:
        planner = StreamPlanner(options, metadata, SystemClock())
        start = to_json({(topic, number): 0 for number in range(partitions)})
        while (end := planner.latest_offset(start, None)) != start:
            ranges, start = planner.ranges(start, end), end
            batches.append(sum(sum(sizes[it.partition :: partitions][it.start : it.end]) for it in ranges) / 2**23)
    assert sum(batches) == pytest.approx(sum(sizes) / 2**23)
    assert 0.8 < min(batches[:-1]) <= max(batches) < 1.05


def test_the_limit_counts_uncompressed_bytes(spark, cluster, tmp_path):
    topic, batches = make_topic(cluster, 2), []
    produce(cluster, topic, 100, 2, "zstd")
    records = source(spark, cluster, subscribe=topic, startingOffsets="earliest", maxBytesPerTrigger="2m")
    writer = records.select("partition", "offset").writeStream.option("checkpointLocation", str(tmp_path))
    writer.foreachBatch(lambda rows, _: batches.append(rows.collect())).trigger(
        availableNow=True
    ).start().awaitTermination()
    assert sorted(tuple(row) for batch in batches for row in batch) == [(p, at) for p in range(2) for at in range(50)]
    assert [len(each) for each in batches] == [20] * 5


def test_samples_of_large_deleted_and_missing_records(three):
    """A broker gives a batch above the limit of a fetch to only one partition of a response."""
    topic = make_topic(three, 8)
    produce(three, topic, 16, 8, "none")
    delete_records(three, topic, 0, 1)
    starts = {(topic, number): 0 for number in range(6)} | {(topic, 6): 2, (topic, 7): 3}
    with ClusterMetadata(read_options(**{"kafka.bootstrap.servers": three.bootstrap})) as metadata:
        found = metadata.samples(starts, 32 * 1024)
    assert found.pop((topic, 0)) == [Sample(1, 0)]
    assert {each: round(samples[0].size, -3) for each, samples in found.items()} == {
        (topic, number): SIZE for number in range(1, 6)
    }


def test_markers_before_and_after_large_records(cluster):
    topic = make_topic(cluster, 1)
    producer = transactional_producer(cluster.bootstrap, topic)
    for _ in range(30):
        producer.begin_transaction()
        producer.produce(topic, bytes(SIZE))
        producer.commit_transaction(60)
    with ClusterMetadata(read_options(**{"kafka.bootstrap.servers": cluster.bootstrap})) as metadata:
        eventually(lambda: metadata.log_ends([(topic, 0)]) == {(topic, 0): 60}, "the last marker")
        (end,) = ByteLimit(10 * SIZE, metadata, None).ends([Range(topic, 0, 1, 60)], {}, None).values()
    assert len(range(2, end, 2)) == 9
