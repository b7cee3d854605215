"""ShareGroupDescribe (key 77, version 1): state and members of share groups (KIP-932).

A group of another type is answered GROUP_ID_NOT_FOUND, as one that does not exist.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment, by_topic
from odradek.broker.coordinators.groups.share.group import ShareMember
from odradek.broker.requests.checks.groups import group_operations, require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.share_group_describe import (
    Assignment,
    DescribedGroup,
    Member,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
    TopicPartitions,
)


def _error_form(
    call: Call[ShareGroupDescribeRequest], code: ErrorCode, message: str | None
) -> ShareGroupDescribeResponse:
    groups = [DescribedGroup(group_id=each, error_code=code, error_message=message) for each in call.request.group_ids]
    return ShareGroupDescribeResponse(groups=groups)


@api(ApiKey.SHARE_GROUP_DESCRIBE, versions=(1, 1), audit=None, error_form=_error_form)
def handle(call: Call[ShareGroupDescribeRequest]) -> ShareGroupDescribeResponse:
    require_kafka4(call, "Share groups")
    groups = []
    for group_id in call.request.group_ids:
        try:
            groups.append(_describe(call, group_id))
        except ApiError as error:
            groups.append(DescribedGroup(group_id=group_id, error_code=error.code, error_message=error.message))
    return ShareGroupDescribeResponse(groups=groups)


def _describe(call: Call[ShareGroupDescribeRequest], group_id: str) -> DescribedGroup:
    require_group(call, Operation.DESCRIBE, group_id)
    found = call.broker.group_coordinator.share.describe(group_id)
    names = call.broker.metadata_cache.snapshot.topic_names
    members = [_member(member_id, member, current, names) for member_id, (member, current) in found.members.items()]
    assigned = {topic.topic_name for member in members for topic in member.assignment.topic_partitions}
    if any(topic_error(call, name, Operation.DESCRIBE) for name in sorted(assigned)):
        raise ApiError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED, "the group consumes a topic that you are not authorized to describe"
        )
    return DescribedGroup(
        group_id=group_id,
        group_state=found.state,
        group_epoch=found.epoch,
        assignment_epoch=found.target_epoch,
        assignor_name=found.assignor,
        members=members,
        authorized_operations=group_operations(call, group_id),
    )


def _member(member_id: str, member: ShareMember, current: CurrentAssignment, names: Mapping[bytes, str]) -> Member:
    """A member as the response has it. Topics that no longer exist are left out of the assignment."""
    topics = [
        TopicPartitions(topic_id=topic_id, topic_name=names[topic_id], partitions=numbers)
        for topic_id, numbers in by_topic(current.assigned).items()
        if topic_id in names
    ]
    return Member(
        member_id=member_id,
        rack_id=member.rack_id,
        member_epoch=current.epoch,
        client_id=member.client_id,
        client_host=member.client_host,
        subscribed_topic_names=sorted(member.topics),
        assignment=Assignment(topic_partitions=topics),
    )
