"""Keyed records of the Java and librdkafka producers in every codec, read by a consumer group and by Spark."""

import json
import re

from confluent_kafka import Consumer, Producer

from odradek.log.records.compression.codecs import codec_named
from tests.reference import kafka
from tests.spark.topics import make_topic, reader
from tests.support.batches import iter_batches
from tests.support.polling import eventually

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PARTITIONS, RECORDS = 24, 5_000


def produce_with_java(cluster, topic, codec, directory):
    """The acknowledged records, as (partition, offset, key, value)."""
    settings = directory / f"{codec}.properties"
    settings.write_text(f"compression.type={codec}\nenable.idempotence=true\nlinger.ms=2\nretries=100\n")
    done = kafka.run_tool(
        "org.apache.kafka.tools.VerifiableProducer", "--bootstrap-server", cluster.bootstrap, "--topic", topic,
        "--max-messages", str(RECORDS), "--repeating-keys", "997", "--producer.config", str(settings),
    )  # fmt: skip
    events = [json.loads(line) for line in re.findall(r"^\{.*\}$", done.stdout, re.MULTILINE)]
    sent = [event for event in events if event["name"] == "producer_send_success"]
    return [(each["partition"], each["offset"], each["key"].encode(), each["value"].encode()) for each in sent]


def produce_with_librdkafka(cluster, topic, codec):
    acknowledged = []

    def note(error, message):
        if error is None:
            acknowledged.append((message.partition(), message.offset(), message.key(), message.value()))

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "compression.type": codec, "enable.idempotence": True})
    for number in range(RECORDS):
        value = json.dumps({"codec": codec, "number": number, "text": "word " * (number % 70)})
        producer.produce(topic, value, f"user-{number % 997}", headers=[("h", b"v")] * (number % 2), on_delivery=note)
    assert producer.flush(120) == 0
    return acknowledged


def consume_in_a_group(cluster, topic, count):
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": topic, "auto.offset.reset": "earliest"}
    members, found = [Consumer({**settings, "group.protocol": "consumer"}) for _ in range(3)], []

    def poll():
        for member in members:
            messages = [each for each in member.consume(2_000, 0.05) if each.error() is None]
            found.extend((each.partition(), each.offset(), each.key(), each.value()) for each in messages)
        return len(found) >= count and all(member.assignment() for member in members)

    try:
        for member in members:
            member.subscribe([topic])
        eventually(poll, "all records")
    finally:
        for member in members:
            member.close()
    return found


def test_every_acknowledged_record_is_read_back(spark, cluster, tmp_path):
    topic, acknowledged = make_topic(cluster, PARTITIONS, 3, **{"min.insync.replicas": "2"}), []
    for codec in CODECS:
        acknowledged += produce_with_java(cluster, topic, codec, tmp_path)
        acknowledged += produce_with_librdkafka(cluster, topic, codec)
    assert len(acknowledged) == 2 * len(CODECS) * RECORDS
    acknowledged.sort()
    assert sorted(consume_in_a_group(cluster, topic, len(acknowledged))) == acknowledged
    rows = reader(spark, cluster, topic).collect()
    assert sorted((row.partition, row.offset, bytes(row.key), bytes(row.value)) for row in rows) == acknowledged
    replicas = {(broker.replica(topic, 0) / f"{0:020}.log").read_bytes() for broker in cluster.brokers}
    assert len(replicas) == 1
    stored = {batch.codec for batch in iter_batches(replicas.pop())}
    assert stored >= {codec_named(codec) for codec in CODECS[1:]}
