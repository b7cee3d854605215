"""Topics and records for the pipeline's tests."""

from __future__ import annotations

import uuid
from typing import Any

from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewPartitions, NewTopic

from odradek.dev.polling import wait_until
from odradek.network.client.cluster_client import ClusterClient
from tests.support.cluster import CLOCK, Cluster


def make_topic(cluster: Cluster, partitions: int = 3, replicas: int = 1, name: str = "", **config: str) -> str:
    name = name or f"spark-{uuid.uuid4().hex[:10]}"
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    topic = NewTopic(name, partitions, replicas, config={"retention.ms": "-1", **config})

    def is_created():
        error = admin.create_topics([topic])[name].exception(60)
        if error is not None and "marked for deletion" not in str(error):
            raise error
        return error is None

    assert wait_until(is_created, CLOCK, 60_000)
    cluster.wait_topic(name, partitions)
    return name


def add_partitions(cluster: Cluster, topic: str, partitions: int) -> None:
    """More partitions, known to every broker: a producer that asks one without them gives their records up."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for future in admin.create_partitions([NewPartitions(topic, partitions)]).values():
        future.result(30)
    cluster.wait_topic(topic, partitions)


def delete_topic(cluster, topic):
    """Returns when no broker knows the topic."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.delete_topics([topic], operation_timeout=60)[topic].result(60)
    for broker in cluster.running:
        with ClusterClient(broker.address, "test", CLOCK) as client:
            assert wait_until(lambda client=client: client.metadata([topic]).topics[topic].error, CLOCK, 60_000)


def delete_records(cluster, topic, partition, before):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for future in admin.delete_records([TopicPartition(topic, partition, before)]).values():
        future.result(60)


def remove_from_checkpoint(checkpoint, log, batch):
    """As if the query had been killed before it wrote that batch to `offsets` or `commits`."""
    (checkpoint / log / str(batch)).unlink()
    (checkpoint / log / f".{batch}.crc").unlink(missing_ok=True)


def fill(
    cluster: Cluster, topic: str, count: int, partitions: int = 3, *, first: int = 0, **config: Any
) -> list[tuple[int, bytes | None, bytes]]:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 50, **config})
    sent = []
    failed: list[KafkaError] = []
    for n in range(first, first + count):
        key = None if n % 5 == 0 else f"k{n % 7}".encode()
        value = f"value {n}".encode() * (n % 9)
        producer.produce(
            topic,
            value,
            key,
            n % partitions,
            headers=[("n", str(n).encode())],
            timestamp=1_700_000_000_000 + n,
            on_delivery=lambda error, _: failed.append(error) if error else None,
        )
        sent.append((n % partitions, key, value))
    assert producer.flush(60) == 0
    assert not failed, failed[:3]
    return sent


def reader(spark: Any, cluster: Cluster, topic: str, **options: str) -> Any:
    return (
        spark.read.format("odradek")
        .option("kafka.bootstrap.servers", cluster.bootstrap)
        .option("subscribe", topic)
        .options(**options)
        .load()
    )


def in_order(rows: list[Any]) -> list[Any]:
    """Rows by partition and offset."""
    return sorted(rows, key=lambda r: (r.partition, r.offset))
