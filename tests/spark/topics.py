"""Topics and records for the pipeline's tests."""

from __future__ import annotations

import uuid
from typing import Any

from confluent_kafka import KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from odradek.client.admin.origins import write_origin
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest
from odradek.network.protocol.origin_tags import Filling, Opened
from tests.support.batches import iter_batches
from tests.support.cluster import Cluster


def make_topic(cluster: Cluster, partitions: int = 3, replicas: int = 1, name: str = "", **config: str) -> str:
    """A topic that keeps the tests' records, whose timestamps are old."""
    name = name or f"spark-{uuid.uuid4().hex[:10]}"
    configs = {"retention.ms": "-1", **config}
    return cluster.create_topic(name, partitions=partitions, replication_factor=replicas, configs=configs)


def copy_in_place(cluster, topic, end, refill, **fields):
    """Replace a topic of one partition by a copy of its first `end` records, which `refill` writes again."""
    with cluster.client() as client:
        origin_id = client.topic(topic).topic_id
        cluster.delete_topic(topic)
        make_topic(cluster, 1, name=topic)
        refill()
        write_origin(client, topic, Filling(origin_id))
        write_origin(client, topic, Opened(origin_id, (end,), **fields))


def delete_records(cluster, topic, partition, before):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    for future in admin.delete_records([TopicPartition(topic, partition, before)]).values():
        future.result(60)


def open_on(client, topic):
    """The sorted transactional ids whose open transactions include a topic."""
    found = []
    for broker in client.brokers():
        listed = client.call_broker(broker, ListTransactionsRequest(state_filters=["Ongoing"])).transaction_states
        request = DescribeTransactionsRequest(transactional_ids=[each.transactional_id for each in listed])
        for state in client.call_broker(broker, request).transaction_states:
            if state.transaction_state == "Ongoing" and any(each.topic == topic for each in state.topics):
                found.append(state.transactional_id)
    return sorted(found)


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


def stored_batches(cluster, topic):
    """The record batches of partition 0, which must have one replica."""
    folders = [folder / f"{topic}-0" for broker in cluster.running for folder in broker.log_dirs]
    return [
        batch for each in folders for file in sorted(each.glob("*.log")) for batch in iter_batches(file.read_bytes())
    ]
