"""The sizes of tiered partitions, which Odradek's brokers add to DescribeLogDirs on request."""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse


class TierSizes(NamedTuple):
    """Holds a tiered partition's sizes in bytes, as one replica sees them, with None where they are unknown.

    The lag counts closed segments that are not uploaded.
    """

    local_size: int | None = None
    remote_size: int | None = None
    upload_lag: int | None = None
    upload_lag_ms: int | None = None
    """The age of the oldest record that is not uploaded, also in the active segment."""


def tier_sizes(response: DescribeLogDirsResponse) -> dict[TopicPartition, TierSizes]:
    """Return the sizes of the tiered partitions in a response to a request with `include_tiers`."""
    return {
        TopicPartition(topic.name, each.partition_index): TierSizes(
            *(
                None if figure < 0 else figure
                for figure in (each.partition_size, each.remote_size, each.upload_lag, each.upload_lag_ms)
            )
        )
        for result in response.results
        for topic in result.topics
        for each in topic.partitions
        if each.upload_lag >= 0
    }
