"""Who may send a request, and to which broker: the rules that several handlers apply."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType, authorized_operations
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.requests.request import Request


def require(call: Call[Any], operation: Operation, resource: ResourceType, name: str) -> None:
    """Raise ApiError unless the caller may do the operation on the resource.

    The error has the resource type's own code, such as TOPIC_AUTHORIZATION_FAILED.
    """
    authorizer = call.broker.authorizer
    if not (authorizer.allows_everything or authorizer.authorize(call.connection, operation, resource, name)):
        raise ApiError(ErrorCode[f"{resource.name}_AUTHORIZATION_FAILED"])


def may_create_topic(call: Call[Any], name: str) -> bool:
    """Whether the caller has `Create` on the cluster or on the topic."""
    authorizer, connection = call.broker.authorizer, call.connection
    return authorizer.authorize(
        connection, Operation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False
    ) or authorizer.authorize(connection, Operation.CREATE, ResourceType.TOPIC, name)


def operations_on_cluster(call: Call[Any]) -> int:
    """The caller's authorized operations on the cluster; none without `Describe`."""
    authorizer = call.broker.authorizer
    if authorizer.authorize(call.connection, Operation.DESCRIBE, ResourceType.CLUSTER, CLUSTER_NAME):
        return authorized_operations(authorizer, call.connection, ResourceType.CLUSTER, CLUSTER_NAME)
    return 0


def require_controller(call: Call[Any]) -> None:
    """Raises NOT_CONTROLLER on any other broker.

    Orders that come from the controller are checked for its epoch where they are carried out:
    `broker/replication/become_leader_or_follower.py`, `broker/api/update_metadata.py`.
    """
    if not call.broker.is_controller:
        raise ApiError(ErrorCode.NOT_CONTROLLER)


def may_write(
    broker: BrokerContext, request: Request, resource: ResourceType, name: str, operation: Operation = Operation.WRITE
) -> bool:
    """Authorize a Produce request, which has no `Call`."""
    request.connection.api_key = request.header.api_key
    return broker.authorizer.authorize(request.connection, operation, resource, name)
