"""Reads a client's topic with Odradek's own client."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.client.batches import visible_records
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.client.groups.offsets import end_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient


def values_in(client: ClusterClient, topic: str, partitions: int, *, follows: bool) -> Iterator[bytes]:
    starts = {TopicPartition(topic, number): 0 for number in range(partitions)}
    stops = {} if follows else end_offsets(client, starts)
    for results in Fetcher(client, client.clock, FetchSettings(), visible_records).read_all(starts, stops):
        for found in results:
            yield from (bytes(record.value or b"") for batch in found.batches for record in found.records(batch))
