"""The operations that the brokers allow a client's user."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic

if TYPE_CHECKING:
    from odradek.network.client.cluster_client import ClusterClient

READ, ALTER, DESCRIBE = 3, 7, 8
TOPICS_PER_REQUEST = 1000
_METADATA_VERSION = 10  # the last that reports the operations on the cluster


def may_on_cluster(client: ClusterClient, operation: int) -> bool:
    """Whether the user is allowed an operation on the cluster. It needs Describe as well."""
    response = client.call_any(DescribeClusterRequest(include_cluster_authorized_operations=True))
    return bool(response.cluster_authorized_operations >> operation & 1)  # if withheld, only the sign bit is set


def authorized_operations(
    client: ClusterClient, topics: Sequence[str], timeout_ms: int | None = None
) -> tuple[int, dict[str, int]]:
    """The operations on the cluster and on each topic, as bit fields. The topics need not exist."""
    found = dict.fromkeys(topics, 0)
    for start in range(0, len(topics) or 1, TOPICS_PER_REQUEST):
        request = MetadataRequest(
            topics=[MetadataRequestTopic(name=name) for name in topics[start : start + TOPICS_PER_REQUEST]],
            allow_auto_topic_creation=False,
            include_cluster_authorized_operations=True,
            include_topic_authorized_operations=True,
        )
        response = client.call_any(request, timeout_ms, max_version=_METADATA_VERSION)
        # Without Describe, the field is negative.
        found |= {each.name: max(0, each.topic_authorized_operations) for each in response.topics}
    return max(0, response.cluster_authorized_operations), found
