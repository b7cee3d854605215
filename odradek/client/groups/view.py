"""Groups of any type as the command line shows them."""

from __future__ import annotations

from dataclasses import dataclass, field

from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages import consumer_group_describe as consumer
from odradek.network.protocol.messages import share_group_describe as share
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from odradek.network.protocol.messages.describe_groups import DescribedGroup, DescribeGroupsRequest

NOT_THERE = "Dead"
SHARE = "share"
"""The type of share groups."""

_DESCRIBED = (ErrorCode.NONE, ErrorCode.GROUP_ID_NOT_FOUND)
"""DescribeGroups shows a missing group as Dead: with the error from version 6, and without it before."""


@dataclass(frozen=True, slots=True)
class MemberView:
    """A member and the partitions that it has now, in order."""

    member_id: str
    instance_id: str | None
    client_host: str
    client_id: str
    partitions: list[TopicPartition]


@dataclass(frozen=True, slots=True)
class GroupView:
    """A group; `strategy` is the protocol that a classic group elected, or the assignor of any other group."""

    group_id: str
    group_type: str
    state: str
    strategy: str
    members: list[MemberView] = field(default_factory=list)

    @property
    def exists(self) -> bool:
        return self.state != NOT_THERE

    @property
    def is_share(self) -> bool:
        return self.group_type == SHARE


def view(client: ClusterClient, group_id: str) -> GroupView:
    """The group, in state Dead if there is none. Raises CommandError."""
    (found,) = client.call_coordinator(group_id, GROUP_COORDINATOR, DescribeGroupsRequest(groups=[group_id])).groups
    if found.error_code not in _DESCRIBED:
        raise CommandError(f"{group_id}: {describe(found.error_code, None)}")
    if found.group_state == NOT_THERE:
        # So is a group of the consumer protocol described by this request.
        other = _consumer_view(client, group_id)
        # Only brokers that serve share groups report the error; others would log a refused request.
        if other is None and found.error_code == ErrorCode.GROUP_ID_NOT_FOUND:
            other = _share_view(client, group_id)
        return other or _classic_view(found)
    return _classic_view(found)


def views_at(client: ClusterClient, coordinator: int, types: dict[str, str], timeout_ms: int) -> list[GroupView]:
    """Describe several groups of one coordinator, given with their types.

    Those that it does not describe are left out.
    """
    classic = [name for name, kind in types.items() if kind not in ("consumer", SHARE)]
    others = [name for name, kind in types.items() if kind == "consumer"]
    shares = [name for name, kind in types.items() if kind == SHARE]
    found: list[GroupView] = []
    if classic:
        response = client.call_broker(coordinator, DescribeGroupsRequest(groups=classic), timeout_ms)
        found += [_classic_view(group) for group in response.groups if group.error_code in _DESCRIBED]
    if others:
        response = client.call_broker(coordinator, consumer.ConsumerGroupDescribeRequest(group_ids=others), timeout_ms)
        found += [_described_view(group) for group in response.groups if not group.error_code]
    if shares:
        response = client.call_broker(coordinator, share.ShareGroupDescribeRequest(group_ids=shares), timeout_ms)
        found += [_described_view(group) for group in response.groups if not group.error_code]
    return found


def _classic_view(group: DescribedGroup) -> GroupView:
    members = [
        MemberView(
            member.member_id,
            member.group_instance_id,
            member.client_host,
            member.client_id,
            assigned_in(bytes(member.member_assignment)),
        )
        for member in group.members
    ]
    return GroupView(group.group_id, "classic", group.group_state, group.protocol_data or "-", members)


def assigned_in(assignment: bytes) -> list[TopicPartition]:
    """Decode the partitions of an assignment. The list is empty for what is not in the consumers' format."""
    try:
        content = ConsumerProtocolAssignment.decode_versioned(assignment)
    except ProtocolError:
        return []
    return sorted(
        TopicPartition(topic.topic, index) for topic in content.assigned_partitions for index in topic.partitions
    )


def _consumer_view(client: ClusterClient, group_id: str) -> GroupView | None:
    return _requested_view(client, group_id, consumer.ConsumerGroupDescribeRequest(group_ids=[group_id]))


def _share_view(client: ClusterClient, group_id: str) -> GroupView | None:
    return _requested_view(client, group_id, share.ShareGroupDescribeRequest(group_ids=[group_id]))


def _requested_view(client: ClusterClient, group_id: str, request: Request) -> GroupView | None:
    try:
        (group,) = client.call_coordinator(group_id, GROUP_COORDINATOR, request).groups
    except UnsupportedVersion:
        return None
    if group.error_code in (ErrorCode.UNSUPPORTED_VERSION, ErrorCode.GROUP_ID_NOT_FOUND):
        return None
    if group.error_code:
        raise CommandError(f"{group_id}: {describe(group.error_code, group.error_message)}")
    return _described_view(group)


def _described_view(group: consumer.DescribedGroup | share.DescribedGroup) -> GroupView:
    members = [
        MemberView(
            member.member_id,
            member.instance_id if isinstance(member, consumer.Member) else None,
            member.client_host,
            member.client_id,
            sorted(
                TopicPartition(topic.topic_name, index)
                for topic in member.assignment.topic_partitions
                for index in topic.partitions
            ),
        )
        for member in group.members
    ]
    group_type = SHARE if isinstance(group, share.DescribedGroup) else "consumer"
    return GroupView(group.group_id, group_type, group.group_state, group.assignor_name, members)
