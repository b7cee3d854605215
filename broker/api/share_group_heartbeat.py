"""ShareGroupHeartbeat (key 76, version 1): membership in a share group (KIP-932).

One request joins, changes the subscription, keeps the session, takes partitions, and leaves. A partition is assigned
only once its state is initialized, so the first answer to a new group has none.
"""

from __future__ import annotations

from odradek.broker.coordinators.groups.assignment.model import by_topic
from odradek.broker.coordinators.groups.consumer.requests import HeartbeatResult
from odradek.broker.coordinators.groups.share.requests import ShareHeartbeat
from odradek.broker.requests.checks.groups import java_address, require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.share_group_heartbeat import (
    Assignment,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
    TopicPartitions,
)


@api(ApiKey.SHARE_GROUP_HEARTBEAT, versions=(1, 1), audit=None)
def handle(call: Call[ShareGroupHeartbeatRequest]) -> None:
    require_kafka4(call, "Share groups")
    request = call.request
    require_group(call, Operation.READ, request.group_id)
    names = request.subscribed_topic_names
    if any(topic_error(call, name, Operation.DESCRIBE) for name in names or ()):
        raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    heartbeat = ShareHeartbeat(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        rack_id=request.rack_id,
        topics=None if names is None else frozenset(names),
        client_id=call.header.client_id or "",
        client_host=java_address(call.connection.client_host),
    )
    call.broker.group_coordinator.share.heartbeat(heartbeat, lambda result: call.respond(_response(result)))


def _response(result: HeartbeatResult) -> ShareGroupHeartbeatResponse:
    response = ShareGroupHeartbeatResponse(
        error_code=result.error,
        member_id=result.member_id,
        member_epoch=result.epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
    )
    if result.assignment is not None:
        topics = by_topic(result.assignment).items()
        response.assignment = Assignment(
            topic_partitions=[TopicPartitions(topic_id=topic_id, partitions=numbers) for topic_id, numbers in topics]
        )
    return response
