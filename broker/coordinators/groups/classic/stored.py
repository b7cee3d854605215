"""A classic group as its value in `__consumer_offsets`.

Version 3 is written, and every version is read.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.classic.member import Member
from odradek.broker.coordinators.groups.classic.states import Event
from odradek.broker.coordinators.groups.group import GroupBase
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.group_metadata_value import GroupMetadataValue, MemberMetadata
from odradek.timer.clock import Clock


def group_value(group: ClassicGroup, assignment: Mapping[str, bytes]) -> bytes:
    """Value of a group: members with their metadata for the elected protocol and the given assignments."""
    protocol = group.protocol_name
    members = [
        MemberMetadata(
            member_id=member.member_id,
            group_instance_id=member.group_instance_id,
            client_id=member.client_id,
            client_host=member.client_host,
            rebalance_timeout=member.rebalance_timeout_ms,
            session_timeout=member.session_timeout_ms,
            subscription=b"" if protocol is None else member.metadata(protocol),
            assignment=assignment.get(member.member_id, b""),
        )
        for member in group
    ]
    return GroupMetadataValue(
        protocol_type=group.protocol_type or "",
        generation=group.generation_id,
        protocol=protocol,
        leader=group.leader_id,
        current_state_timestamp=-1 if group.current_state_timestamp is None else group.current_state_timestamp,
        members=members,
    ).encode_versioned(3)


def decode_group_value(
    group_id: str, value: bytes, clock: Clock, successor_of: GroupBase | None = None
) -> ClassicGroup:
    """The group of a record: Stable with members, Empty without. Raises ProtocolError.

    `successor_of` hands its lock and its offsets on.
    """
    decoded = GroupMetadataValue.decode_versioned(value)
    group = ClassicGroup(group_id, clock, successor_of)
    if decoded.members:
        group.take(Event.RESTORED)
    group.generation_id = decoded.generation
    group.protocol_type = decoded.protocol_type or None
    group.protocol_name = decoded.protocol
    for stored in decoded.members:
        if stored.group_instance_id is not None and stored.group_instance_id in group.static_members:
            raise ProtocolError(f"instance {stored.group_instance_id!r} appears twice in group {group_id!r}")
        rebalance = stored.rebalance_timeout if stored.rebalance_timeout != -1 else stored.session_timeout
        protocols = () if decoded.protocol is None else ((decoded.protocol, bytes(stored.subscription)),)
        group.add(
            Member(
                stored.member_id,
                stored.group_instance_id,
                stored.client_id,
                stored.client_host,
                rebalance,
                stored.session_timeout,
                decoded.protocol_type,
                protocols,
                bytes(stored.assignment),
            )
        )
    group.leader_id = decoded.leader
    group.current_state_timestamp = None if decoded.current_state_timestamp == -1 else decoded.current_state_timestamp
    group.subscribed_topics = group.compute_subscribed_topics()
    return group
