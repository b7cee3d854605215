"""Cases in which a Python source easily returns other rows than Spark's connector, each with the right value."""

import threading
import uuid

import pytest
from confluent_kafka import Producer

from tests.spark import connector
from tests.spark.topics import delete_records, fill, make_topic, reader, remove_from_checkpoint


def source(spark, cluster, name="odradek", **options):
    return spark.readStream.format(name).options(**{"kafka.bootstrap.servers": cluster.bootstrap, **options}).load()


def drain(frame, checkpoint):
    """The offsets that one `availableNow` run passes to its sink."""
    offsets = []
    writer = frame.writeStream.foreachBatch(lambda rows, _: offsets.extend(row.offset for row in rows.collect()))
    query = writer.option("checkpointLocation", str(checkpoint)).trigger(availableNow=True).start()
    try:
        assert query.awaitTermination(120)
    finally:
        query.stop()
    return sorted(offsets)


@pytest.fixture
def ten(cluster):
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 10, 1)
    return topic


def test_a_dataframe_a_view_and_the_static_side_of_a_join_see_new_records(spark, cluster, ten, tmp_path):
    frame = reader(spark, cluster, ten, minPartitions="2")
    frame.createOrReplaceTempView("reused")
    ticks = make_topic(cluster, 1)
    stream = source(spark, cluster, subscribe=ticks, startingOffsets="earliest").select("partition")
    joined = stream.join(frame.select("partition", "offset"), "partition")
    for expected in (10, 15):
        fill(cluster, ticks, 1, 1)
        assert frame.count() == spark.sql("SELECT * FROM reused").count() == expected
        assert drain(joined, tmp_path) == list(range(expected))
        fill(cluster, ten, 5, 1)


def test_the_first_topic_that_matches_a_pattern_is_read_from_its_start(spark, cluster, tmp_path):
    name = f"late-{uuid.uuid4().hex}"
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribePattern": f"{name}.*"}
    stream, batch = source(spark, cluster, **options), spark.read.format("odradek").options(**options).load()
    assert (drain(stream, tmp_path), batch.count()) == ([], 0)
    fill(cluster, make_topic(cluster, 1, name=name), 10, 1)
    assert (drain(stream, tmp_path), batch.count()) == (list(range(10)), 10)


def test_the_connector_s_uncommitted_batch_0_is_replayed_from_its_timestamp(spark, cluster, ten, tmp_path):
    connector.require()
    options = {"subscribe": ten, "startingTimestamp": "1700000000000"}
    assert len(drain(source(spark, cluster, "kafka", **options), tmp_path)) == 10
    remove_from_checkpoint(tmp_path, "commits", 0)
    assert drain(source(spark, cluster, **options), tmp_path) == list(range(10))


def test_records_and_a_topic_deleted_under_an_uncommitted_batch_0(spark, cluster, ten, tmp_path):
    options = {"subscribe": ten, "startingOffsets": "earliest"}
    strict, tolerant = source(spark, cluster, **options), source(spark, cluster, **options, failOnDataLoss="false")
    assert len(drain(strict, tmp_path)) == 10
    remove_from_checkpoint(tmp_path, "commits", 0)
    delete_records(cluster, ten, 0, 6)
    with pytest.raises(Exception, match=r"offsets 0 to 5 of .* are no longer available"):
        drain(strict, tmp_path)
    cluster.delete_topic(ten)
    assert drain(tolerant, tmp_path) == []
    assert (tmp_path / "commits" / "0").exists()


def test_a_topic_that_is_recreated_with_more_records_is_data_loss(spark, cluster, tmp_path):
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 30, 1)
    options = {"subscribe": topic, "startingOffsets": "earliest"}
    assert len(drain(source(spark, cluster, **options), tmp_path)) == 30
    cluster.delete_topic(topic)
    fill(cluster, make_topic(cluster, 1, name=topic), 80, 1)
    with pytest.raises(Exception, match="was deleted and created again"):
        drain(source(spark, cluster, **options), tmp_path)
    assert drain(source(spark, cluster, **options, failOnDataLoss="false"), tmp_path) == list(range(80))


def test_a_task_does_not_read_a_topic_that_was_recreated_after_planning(three):
    from odradek.spark_jobs.connector.cluster import DataLossError
    from odradek.spark_jobs.connector.reading.stream import OdradekStreamReader

    topic = make_topic(three, 1)
    fill(three, topic, 10, 1)
    options = {"kafka.bootstrap.servers": three.bootstrap, "subscribe": topic, "startingOffsets": "earliest"}
    stream = OdradekStreamReader(options)
    try:
        (task,) = stream.partitions(stream.initialOffset(), stream.latestOffset())
    finally:
        stream.stop()
    assert sum(batch.num_rows for batch in stream.read(task)) == 10
    three.delete_topic(topic)
    fill(three, make_topic(three, 1, 3, name=topic), 20, 1)
    with pytest.raises(DataLossError, match="was deleted before it was read to offset 10"):
        list(stream.read(task))


def test_a_changed_byte_on_disk_is_an_error_unless_crcs_are_off(spark, cluster, ten):
    def changed():
        """The broker verifies old records and repeated reads itself, so each read gets a new topic."""
        fill(cluster, topic := make_topic(cluster, 1), 10, 1)
        (segment,) = (path for broker in cluster.brokers for path in broker.data.glob(f"{topic}-0/*.log"))
        with segment.open("r+b") as file:
            file.seek(file.read().index(b"value 1"))
            file.write(b"V")
        return topic

    assert reader(spark, cluster, ten).collect()[1].value == b"value 1"  # this also starts Spark's workers
    with pytest.raises(Exception, match="CRC does not match"):
        reader(spark, cluster, changed(), failOnDataLoss="false").collect()
    assert reader(spark, cluster, changed(), **{"kafka.check.crcs": "false"}).collect()[1].value == b"Value 1"


def test_available_now_ends_on_a_busy_topic_with_a_fresh_checkpoint(spark, cluster, ten, tmp_path):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0})
    stop = threading.Event()

    def write():
        for _ in range(200_000):
            producer.produce(ten, b"x")
            producer.poll(0)
            if stop.wait(0.001):
                break
        producer.flush(30)

    writing = threading.Thread(target=write)
    writing.start()
    try:
        drain(source(spark, cluster, subscribe=ten), tmp_path)
    finally:
        stop.set()
        writing.join(60)
    assert [path.name for path in (tmp_path / "commits").glob("[0-9]*")] == ["0"]


def test_a_named_query_writes_with_the_options_of_its_source(spark, cluster, ten, tmp_path):
    copy = make_topic(cluster, 1)
    options = {"kafka.request.timeout.ms": "60000", "kafka.max.poll.records": "10", "kafka.retries": "5"}
    frame = source(spark, cluster, subscribe=ten, startingOffsets="earliest", **options)
    writer = frame.writeStream.format("odradek").queryName("named").options(**options, topic=copy)
    writer = writer.option("kafka.bootstrap.servers", cluster.bootstrap).option("checkpointLocation", str(tmp_path))
    assert writer.trigger(availableNow=True).start().awaitTermination(120)
    assert reader(spark, cluster, copy).count() == 10
