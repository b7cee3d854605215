"""ConsumerGroupHeartbeat (key 68, versions 0-1): membership in a group of the consumer protocol (KIP-848).

One request joins, changes the subscription, keeps the session, takes partitions and gives them up, and leaves.

While the protocol is disabled, every request is refused with UNSUPPORTED_VERSION and a message that names the switch.

Versions: 1 subscriptions by regular expression, and member ids that the client makes.
"""

from __future__ import annotations

from odradek.broker.config.kafka4 import consumer_protocol_switch
from odradek.broker.coordinators.groups.assignment.model import by_topic, from_topics
from odradek.broker.coordinators.groups.consumer.requests import HeartbeatRequest, HeartbeatResult
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.groups import java_address, may, require_group
from odradek.broker.requests.checks.kafka4 import refuse_disabled
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.consumer_group_heartbeat import (
    Assignment,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    TopicPartitions,
)


@api(ApiKey.CONSUMER_GROUP_HEARTBEAT, versions=(0, 1), audit=None)
def handle(call: Call[ConsumerGroupHeartbeatRequest]) -> None:
    coordinator = call.broker.group_coordinator
    if not coordinator.serves_consumer_protocol:
        refuse_disabled(call, f"group.protocol=consumer needs {consumer_protocol_switch(call.broker.config)}")
    request = call.request
    require_group(call, Operation.READ, request.group_id)
    if departures := coordinator.departures:
        departures.note(Sign.HEARTBEAT, call.connection, request.group_id, request.member_id)
    for topic in request.subscribed_topic_names or ():
        require(call, Operation.DESCRIBE, ResourceType.TOPIC, topic)
    heartbeat = HeartbeatRequest(
        group_id=request.group_id,
        member_id=request.member_id,
        epoch=request.member_epoch,
        instance_id=request.instance_id,
        rack_id=request.rack_id,
        rebalance_timeout_ms=request.rebalance_timeout_ms,
        topics=None if request.subscribed_topic_names is None else frozenset(request.subscribed_topic_names),
        regex=request.subscribed_topic_regex,
        assignor=request.server_assignor,
        owned=None if request.topic_partitions is None else from_topics(request.topic_partitions),
        client_id=call.header.client_id or "",
        client_host=java_address(call.connection.client_host),
        has_own_id=call.version >= 1,
        may_describe=lambda topic: may(call, Operation.DESCRIBE, ResourceType.TOPIC, topic, explicit=False),
        # Other authorizers report no changes; `group.consumer.regex.refresh.interval.ms` covers them.
        acl_version=getattr(call.broker.authorizer, "acl_version", 0),
    )

    def respond(result: HeartbeatResult) -> None:
        if departures and request.member_epoch == 0 and result.member_id:
            departures.note(Sign.JOIN, call.connection, request.group_id, result.member_id)
        call.respond(_response(result))

    coordinator.consumer_group_heartbeat(heartbeat, respond)


def _response(result: HeartbeatResult) -> ConsumerGroupHeartbeatResponse:
    assignment = None
    if result.assignment is not None:
        assignment = Assignment(
            topic_partitions=[
                TopicPartitions(topic_id=topic_id, partitions=numbers)
                for topic_id, numbers in by_topic(result.assignment).items()
            ]
        )
    return ConsumerGroupHeartbeatResponse(
        error_code=result.error,
        member_id=result.member_id,
        member_epoch=result.epoch,
        heartbeat_interval_ms=result.heartbeat_interval_ms,
        assignment=assignment,
    )
