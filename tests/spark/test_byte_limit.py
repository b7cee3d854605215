"""`maxBytesPerTrigger` with the samples of real brokers."""

from confluent_kafka import Producer

from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.offsets.sizes import ByteLimit, Sample
from tests.spark.test_same_rows import source
from tests.spark.topics import delete_records, make_topic
from tests.support.polling import eventually
from tests.support.transactions import transactional_producer
from tests.unit.spark_jobs.made_up import read_options

SIZE = 100_000


def produce(cluster, topic, count, partitions, codec):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": codec})
    for number in range(count):
        producer.produce(topic, bytes(SIZE), partition=number % partitions)
    assert producer.flush(60) == 0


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
        found = metadata.samples(starts)
    assert found.pop((topic, 0)) == [Sample(0, 1, 0)]
    assert {each: round(sample.density, -3) for each, (sample,) in found.items()} == {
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
        (end,) = ByteLimit(10 * SIZE, metadata).ends([Range(topic, 0, 1, 60)], {}).values()
    assert 4 <= len(range(2, end, 2)) <= 10
