"""Sends one ListOffsets request to one broker."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from odradek.client.routing import Failure
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic

EARLIEST, LATEST = -2, -1
CONSUMER, DEBUGGING_REPLICA = -1, -2
"""Replica ids of a request. Followers also respond to the second, with their log end offsets."""


class Offsets(NamedTuple):
    """Holds the offset or the failure of each requested partition.

    An offset is -1 where no record is as late as the timestamp.
    """

    found: dict[TopicPartition, int]
    failures: dict[TopicPartition, Failure]


def ask_broker(
    client: ClusterClient,
    broker: int,
    timestamps: Mapping[TopicPartition, int],
    timeout_ms: int,
    isolation_level: int = 0,
    replica_id: int = CONSUMER,
) -> Offsets:
    """Send one request. Raises OSError and ApiError if the broker cannot be reached."""
    topics: dict[str, list[ListOffsetsPartition]] = {}
    for (name, number), timestamp in timestamps.items():
        topics.setdefault(name, []).append(ListOffsetsPartition(partition_index=number, timestamp=timestamp))
    request = ListOffsetsRequest(
        replica_id=replica_id,
        isolation_level=isolation_level,
        topics=[ListOffsetsTopic(name=name, partitions=each) for name, each in topics.items()],
    )
    result = Offsets({}, {})
    for topic in client.call_broker(broker, request, timeout_ms).topics:
        for each in topic.partitions:
            partition = TopicPartition(topic.name, each.partition_index)
            if each.error_code:
                result.failures[partition] = ApiError(ErrorCode.of(each.error_code), f"offsets of {partition}")
            else:
                result.found[partition] = each.offset
    return result
