"""Binary values in every codec, between librdkafka, the broker and the command line."""

import base64
import json
import random
from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.log.records.compression.codecs import Codec
from tests.support import wire
from tests.support.codec_cases import CODECS, binary, independent_values, record_values
from tests.support.commands import run


def produce(cluster, topic, batches, codec):
    errors = []
    settings = {"compression.type": codec.config_name, "linger.ms": 1000}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, **settings})
    producer.list_topics(topic, 30)
    for values in batches:
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(60) == 0
    assert errors == [None] * sum(map(len, batches))


def consume(cluster, topic, count):
    settings = {"group.id": topic, "enable.auto.commit": False, "check.crcs": True}
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap, **settings})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [message.error() or message.value() for message in consumer.consume(count, 60)]


@pytest.mark.parametrize(
    ("codec", "level"), [(Codec.GZIP, 9), (Codec.SNAPPY, None), (Codec.LZ4, 9), (Codec.LZ4, 12), (Codec.ZSTD, 19)]
)
def test_librdkafka_reads_what_the_broker_compresses(cluster, codec, level):
    levels = {} if level is None else {f"compression.{codec.config_name}.level": str(level)}
    topic = cluster.create_topic(configs={"compression.type": codec.config_name, **levels})
    small, large = [binary(random.Random(seed), 400) for seed in range(300)], record_values(level)
    produce(cluster, topic, [small, *([value] for value in large)], Codec.NONE)
    assert independent_values(wire.fetch(cluster.brokers[0], topic, 0).records, codec) == small + large
    assert consume(cluster, topic, len(small + large)) == small + large


@pytest.mark.parametrize("codec", CODECS)
def test_the_broker_and_the_commands_read_what_librdkafka_compresses(cluster, codec):
    topic, values = cluster.create_topic(), record_values("librdkafka")
    produce(cluster, topic, [[value] for value in values], codec)
    done = run("consume", topic, "-b", cluster.bootstrap, "--from-beginning", "--max", str(len(values)), "--json")
    shown = [json.loads(line)["value"] for line in done.out.splitlines()]
    assert [each.encode() if isinstance(each, str) else base64.b64decode(each["base64"]) for each in shown] == values
    verified = run("log", "verify", str(cluster.brokers[0].replica(topic, 0)))
    assert verified.code == 0, verified


@pytest.mark.parametrize("codec", CODECS)
def test_librdkafka_reads_what_the_produce_command_compresses(cluster, codec):
    topic = cluster.create_topic()
    values = [value.translate(bytes.maketrans(b"\r\n", b"rn")) for value in record_values("command")]
    for value in values:
        done = run("produce", topic, "-b", cluster.bootstrap, "--compression", codec.config_name, stdin=value)
        assert done.code == 0, done.err
    assert independent_values(wire.fetch(cluster.brokers[0], topic, 0).records, codec) == values
    assert consume(cluster, topic, len(values)) == values
