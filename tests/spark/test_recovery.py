"""A whole cluster is lost, and recovered with Spark's archive and restore jobs."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, ConfigResource
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

import odradek
from tests.support.cluster import python_environment

ARCHIVE = "odradek spark archive --topics '[^_].*' --pattern /backup/shop"
RESTORE = "odradek spark restore /backup/shop --bootstrap-server $BROKERS --schema-registry $REGISTRY"
ORDER = '{"type": "record", "name": "Order", "fields": [{"name": "number", "type": "long"}]}'
REFUND = '{"type": "record", "name": "Refund", "fields": [{"name": "cents", "type": "long"}]}'
VALUE = SerializationContext("orders", MessageField.VALUE)
LARGE = 2_000_000


def run(line, tmp_path, **variables):
    line = f"{Path(sys.executable).parent}/{line}".replace("/backup/", f"{tmp_path}/")
    environment = {**os.environ, **python_environment(), **variables}
    done = subprocess.run(["bash", "-c", line], env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-4000:]
    return done.stdout


def billing(cluster):
    consumer = Consumer({**cluster.client_config, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    return consumer


def order_numbers(consumer, cluster, count):
    decode = AvroDeserializer(SchemaRegistryClient({"url": cluster.schema_registry.url}))
    return [decode(each.value(), VALUE)["number"] for each in consumer.consume(count, 60)]


def write_orders(cluster):
    """In transactions, so that the offsets have gaps. The schema's id is not the first."""
    registry = SchemaRegistryClient({"url": cluster.schema_registry.url})
    registry.register_schema("other-value", Schema('"string"', "AVRO"))
    encode = AvroSerializer(registry, ORDER)
    producer = Producer({**cluster.client_config, "transactional.id": "shop"})
    producer.init_transactions(60)
    for first in range(0, 20, 4):
        producer.begin_transaction()
        for number in range(first, first + 4):
            producer.produce("orders", encode({"number": number}, VALUE), partition=0)
        producer.commit_transaction(60)


def write_prices(cluster):
    producer = Producer({**cluster.client_config, "message.max.bytes": 2 * LARGE})
    for key, value in [("tea", "1"), ("tea", "2"), ("catalogue", "x" * LARGE)]:
        producer.produce("prices", value, key)
    assert producer.flush(60) == 0
    cluster.compact("prices")


@pytest.mark.timeout(900)
def test_a_lost_cluster_is_recovered_from_an_archive(tmp_path):
    with odradek.Cluster(schema_registry=True) as old:
        old.create_topic("orders", partitions=2)
        old.create_topic("prices", config={"cleanup.policy": "compact", "max.message.bytes": 3_000_000})
        write_orders(old)
        write_prices(old)
        consumer = billing(old)
        assert order_numbers(consumer, old, 10) == list(range(10))
        consumer.commit(asynchronous=False)
        servers = {"ODRADEK_BOOTSTRAP_SERVERS": old.bootstrap_servers}
        assert "lacks" not in run(ARCHIVE, tmp_path, **servers, ODRADEK_SCHEMA_REGISTRY=old.schema_registry.url)
        consumer.close()
    with odradek.Cluster(schema_registry=True) as new:
        run(RESTORE, tmp_path, BROKERS=new.bootstrap_servers, REGISTRY=new.schema_registry.url)
        registry = SchemaRegistryClient({"url": new.schema_registry.url})
        assert registry.register_schema("refunds-value", Schema(REFUND, "AVRO")) == 3
        assert new.committed("billing", "orders") == {0: 10}
        consumer = billing(new)
        assert order_numbers(consumer, new, 10) == list(range(10, 20))
        consumer.close()
        admin = AdminClient(new.client_config)
        (configs,) = admin.describe_configs([ConfigResource("topic", "prices")]).values()
        assert configs.result(30)["cleanup.policy"].value == "compact"
        assert [(each.key, len(each.value)) for each in new.consume("prices")] == [(b"tea", 1), (b"catalogue", LARGE)]
