"""DescribeGroups (key 15, versions 0-6): state and members of groups.

A group that does not exist, or is not a classic group, is described as Dead.

Versions: 1 throttle time; 2 a throttled client waits by itself (KIP-219); 3 authorized operations (KIP-430); 4 instance
ids of static members (KIP-345); 5 flexible; 6 GROUP_ID_NOT_FOUND and a message for such a group (KIP-1043).
"""

from __future__ import annotations

from odradek.broker.coordinators.groups.classic.describe import NO_GROUP
from odradek.broker.coordinators.groups.classic.states import GroupState
from odradek.broker.requests.checks.groups import group_operations, may
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import NOT_ASKED, Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_groups import (
    DescribedGroup,
    DescribedGroupMember,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
)


def _error_form(call: Call[DescribeGroupsRequest], code: ErrorCode, message: str | None) -> DescribeGroupsResponse:
    return DescribeGroupsResponse(
        groups=[DescribedGroup(error_code=code, group_id=group_id) for group_id in call.request.groups]
    )


@api(ApiKey.DESCRIBE_GROUPS, versions=(0, 6), audit=None, error_form=_error_form, kafka4_from=6)
def handle(call: Call[DescribeGroupsRequest]) -> DescribeGroupsResponse:
    return DescribeGroupsResponse(groups=[_describe(call, group_id) for group_id in call.request.groups])


def _describe(call: Call[DescribeGroupsRequest], group_id: str) -> DescribedGroup:
    if not may(call, Operation.DESCRIBE, ResourceType.GROUP, group_id):
        return DescribedGroup(error_code=ErrorCode.GROUP_AUTHORIZATION_FAILED, group_id=group_id)
    found = call.broker.group_coordinator.admin.describe_group(group_id)
    if call.version >= 6 and found.state == NO_GROUP.state:
        problem = (
            "not found" if call.broker.group_coordinator.owned.find(group_id) is None else "is not a classic group"
        )
        return DescribedGroup(
            error_code=ErrorCode.GROUP_ID_NOT_FOUND,
            error_message=f"Group {group_id} {problem}.",
            group_id=group_id,
            group_state=found.state,
        )
    operations = group_operations(call, group_id) if found.error is ErrorCode.NONE else NOT_ASKED
    # Kafka 3.9 hides the last assignments during a rebalance.
    shows_assignments = call.broker.features.has_kafka4 or found.state == GroupState.STABLE.value
    return DescribedGroup(
        error_code=found.error,
        group_id=group_id,
        group_state=found.state,
        protocol_type=found.protocol_type,
        protocol_data=found.protocol_name,
        members=[
            DescribedGroupMember(
                member_id=member.member_id,
                group_instance_id=member.group_instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_metadata=member.metadata,
                member_assignment=member.assignment if shows_assignments else b"",
            )
            for member in found.members
        ],
        authorized_operations=operations,
    )
