"""Deletes the records at the start of partitions, and gives up those that are damaged or missing."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from odradek.log.topic_partition import TopicPartition, by_topic
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, carried, tags_of

TO_THE_END = -1
"""In place of an offset: the high watermark."""


def delete_records(
    call: Callable[[Request], Any], starts: Mapping[TopicPartition, int], timeout_ms: int
) -> dict[TopicPartition, DeleteRecordsPartitionResult]:
    """Delete the records before these offsets, and return each partition's error code and new start.

    `call` must reach the leader of all these partitions, which waits `timeout_ms` for their followers.
    """
    topics = [
        DeleteRecordsTopic(
            name=name,
            partitions=[DeleteRecordsPartition(partition_index=n, offset=starts[TopicPartition(name, n)]) for n in own],
        )
        for name, own in by_topic(starts).items()
    ]
    response = call(DeleteRecordsRequest(topics=topics, timeout_ms=timeout_ms))
    return {TopicPartition(it.name, each.partition_index): each for it in response.topics for each in it.partitions}


def give_up_records(call: Callable[[Request], Any], asked: GiveUp) -> GivenUp | None:
    """Have a broker give up damaged or missing records. Returns None if it is Kafka or too old for that."""
    return carried(call(DeleteRecordsRequest(unknown_tags=tags_of(asked))), GivenUp)
