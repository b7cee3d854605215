"""Describes the log directories of brokers, and the sizes of the replicas in them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from odradek.client.refusals import check_code
from odradek.log.topic_partition import TopicPartition, by_topic
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribableLogDirTopic,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
)
from odradek.network.protocol.replica_tags import MARK, HeldBack, carried

TIMEOUT_MS = 10_000

Sizes = dict[TopicPartition, int]


class StoredReplica(NamedTuple):
    """A replica in a log directory. A future one is being copied there from another directory of its broker."""

    partition: TopicPartition
    directory: str
    size: int
    offset_lag: int
    is_future: bool


def describe_log_dirs(
    client: ClusterClient,
    broker: int | None,
    partitions: Iterable[TopicPartition] | None = None,
    timeout_ms: int | None = None,
    **own_fields: Any,
) -> DescribeLogDirsResponse:
    """Ask a broker, or any with None, for its directories with all replicas, or with those of these partitions.

    `own_fields` are Odradek's fields of the request. The response keeps its error code. Raises ApiError and OSError.
    """
    topics = None
    if partitions is not None:
        topics = [DescribableLogDirTopic(topic=name, partitions=own) for name, own in by_topic(partitions).items()]
    request = DescribeLogDirsRequest(topics=topics, **own_fields)
    response: DescribeLogDirsResponse = (
        client.call_any(request, timeout_ms) if broker is None else client.call_broker(broker, request, timeout_ms)
    )
    return response


def replicas_in(directories: Iterable[DescribeLogDirsResult]) -> Iterator[StoredReplica]:
    """The current and future replicas in these directories."""
    for directory in directories:
        for topic in directory.topics:
            for each in topic.partitions:
                partition = TopicPartition(topic.name, each.partition_index)
                yield StoredReplica(
                    partition, directory.log_dir, each.partition_size, each.offset_lag, each.is_future_key
                )


def replica_sizes(response: DescribeLogDirsResponse) -> Sizes:
    """The bytes of a broker's replicas, without future ones and those in a directory that has failed."""
    working = (each for each in response.results if not each.error_code)
    return {each.partition: each.size for each in replicas_in(working) if not each.is_future}


def largest_replicas(of_brokers: Iterable[Mapping[TopicPartition, int]]) -> Sizes:
    """The bytes of each partition's largest replica, which is what a copy of it takes."""
    largest: Sizes = {}
    for sizes in of_brokers:
        for partition, size in sizes.items():
            largest[partition] = max(size, largest.get(partition, 0))
    return largest


def directories_of(
    client: ClusterClient, broker: int, partitions: Iterable[TopicPartition] | None = None
) -> list[DescribeLogDirsResult]:
    """A broker's directories with their file systems, in order. Raises CommandError if it refuses, and OSError."""
    response = describe_log_dirs(client, broker, partitions, TIMEOUT_MS, include_file_systems=True)
    check_code(response.error_code, None, f"log directories of broker {broker}")
    return sorted(response.results, key=lambda result: result.log_dir)


def held_back_on(client: ClusterClient, broker: int, timeout_ms: int = TIMEOUT_MS) -> HeldBack:
    """Ask a broker what it knows about replicas outside the ISR, such as the compactions that they hold back.

    The result is empty for Apache Kafka. Raises like `directories_of`.
    """
    response = describe_log_dirs(client, broker, [], timeout_ms, unknown_tags=MARK)
    check_code(response.error_code, None, f"log directories of broker {broker}")
    return carried(response, HeldBack) or HeldBack()
