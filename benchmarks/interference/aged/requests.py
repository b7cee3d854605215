"""Connections, batches and Produce requests of the clients that run beside the broker's work."""

from __future__ import annotations

import os

from benchmarks.method.targets import CLOCK
from odradek.log.records.record import BatchBuilder
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData

KEYS = 50_000
Figures = dict[str, float]


def batch(count: int, size: int, first_key: int | None = None) -> bytes:
    """`count` records whose values are half random."""
    builder, now = BatchBuilder(), CLOCK.wall_ms()
    for number in range(count):
        key = None if first_key is None else b"%010d" % ((first_key + number) % KEYS)
        builder.append(now, key, os.urandom(size // 2) + bytes(size - size // 2))
    return bytes(builder.build())


def connect(address: str) -> Connection:
    host, port = address.rsplit(":", 1)
    return Connection(host, int(port), "beside", CLOCK, 30_000, 60_000)


def produce_request(topic: str, records: bytes) -> ProduceRequest:
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=0, records=records)])
    return ProduceRequest(acks=1, timeout_ms=30_000, topic_data=[data])


def check(answer: object) -> None:
    for topic in answer.responses:  # type: ignore[attr-defined]
        for one in getattr(topic, "partition_responses", None) or topic.partitions:
            if one.error_code:
                raise RuntimeError(f"error {one.error_code} for {topic}")
