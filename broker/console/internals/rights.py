"""What a user may see beyond what brokers filter themselves."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from odradek.client.admin.permissions import DESCRIBE
from odradek.network.protocol.messages.describe_cluster import DescribeClusterRequest

if TYPE_CHECKING:
    from odradek.broker.console.question import Question
    from odradek.network.client.cluster_client import ClusterClient


def may_look_inside(client: ClusterClient, _question: Question) -> Any:
    """Whether the user has `Describe` on the cluster, without which sizes of replicas are not told either (KIP-430)."""
    answer = client.call_any(DescribeClusterRequest(include_cluster_authorized_operations=True))
    # If the operations are withheld, only the sign bit is set.
    return {"internals": bool(answer.cluster_authorized_operations >> DESCRIBE & 1)}
