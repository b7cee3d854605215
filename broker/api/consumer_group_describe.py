"""ConsumerGroupDescribe (key 69, versions 0-1): state and members of groups of the consumer protocol (KIP-848).

A classic group is answered GROUP_ID_NOT_FOUND, as one that does not exist; clients then ask with DescribeGroups.

While the protocol is disabled, every group is answered UNSUPPORTED_VERSION. That is not logged, because admin clients
try this request first for any group.

Versions: 1 which protocol each member speaks.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.config.kafka4 import consumer_protocol_switch
from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.model import by_topic
from odradek.broker.coordinators.groups.consumer.describe import ConsumerMemberDescription
from odradek.broker.requests.checks.groups import group_operations, may
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.consumer_group_describe import (
    Assignment,
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    DescribedGroup,
    Member,
    TopicPartitions,
)

_CLASSIC_MEMBER, _CONSUMER_MEMBER = 0, 1


def _error_form(
    call: Call[ConsumerGroupDescribeRequest], code: ErrorCode, message: str | None
) -> ConsumerGroupDescribeResponse:
    return ConsumerGroupDescribeResponse(
        groups=[
            DescribedGroup(group_id=group_id, error_code=code, error_message=message)
            for group_id in call.request.group_ids
        ]
    )


@api(ApiKey.CONSUMER_GROUP_DESCRIBE, versions=(0, 1), audit=None, error_form=_error_form)
def handle(call: Call[ConsumerGroupDescribeRequest]) -> ConsumerGroupDescribeResponse:
    if not call.broker.group_coordinator.serves_consumer_protocol:
        switch = consumer_protocol_switch(call.broker.config)
        raise ApiError(ErrorCode.UNSUPPORTED_VERSION, f"group.protocol=consumer needs {switch}")
    return ConsumerGroupDescribeResponse(groups=[_describe(call, group_id) for group_id in call.request.group_ids])


def _describe(call: Call[ConsumerGroupDescribeRequest], group_id: str) -> DescribedGroup:
    if not may(call, Operation.DESCRIBE, ResourceType.GROUP, group_id):
        return DescribedGroup(group_id=group_id, error_code=ErrorCode.GROUP_AUTHORIZATION_FAILED)
    try:
        found = call.broker.group_coordinator.describe_consumer_group(group_id)
    except ApiError as error:
        return DescribedGroup(group_id=group_id, error_code=error.code, error_message=error.message)
    for member in found.members:
        if not all(may(call, Operation.DESCRIBE, ResourceType.TOPIC, topic) for topic in member.all_topics):
            return DescribedGroup(
                group_id=group_id,
                error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED,
                error_message="a member of the group subscribes to a topic that you are not authorized to describe",
            )
    names = call.broker.metadata_cache.snapshot.topic_names
    return DescribedGroup(
        group_id=group_id,
        group_state=found.state,
        group_epoch=found.epoch,
        assignment_epoch=found.target_epoch,
        assignor_name=found.assignor,
        members=[_member(member, names) for member in found.members],
        authorized_operations=group_operations(call, group_id),
    )


def _member(member: ConsumerMemberDescription, names: Mapping[bytes, str]) -> Member:
    who = member.subscription
    return Member(
        member_id=member.member_id,
        instance_id=who.instance_id,
        rack_id=who.rack_id,
        member_epoch=member.epoch,
        client_id=who.client_id,
        client_host=who.client_host,
        subscribed_topic_names=sorted(who.topics),
        subscribed_topic_regex=who.regex,
        assignment=_assignment(member.assigned, names),
        target_assignment=_assignment(member.target, names),
        member_type=_CONSUMER_MEMBER if who.classic is None else _CLASSIC_MEMBER,
    )


def _assignment(partitions: Partitions, names: Mapping[bytes, str]) -> Assignment:
    """Partitions as an assignment of the response, without the topics that no longer exist."""
    return Assignment(
        topic_partitions=[
            TopicPartitions(topic_id=topic_id, topic_name=names[topic_id], partitions=numbers)
            for topic_id, numbers in by_topic(partitions).items()
            if topic_id in names
        ]
    )
