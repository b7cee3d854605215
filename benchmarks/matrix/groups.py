"""Consumer groups of the classic protocol. They are formed before a measurement and need no heartbeats during it."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from benchmarks.method.raw_clients import CLIENT_ID
from benchmarks.method.targets import CLOCK
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import join_group, leave_group, offset_commit, offset_fetch, sync_group
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment, TopicPartition
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription

_JOIN_VERSION, _SYNC_VERSION = 9, 5
_SESSION_MS, _REBALANCE_MS = 900_000, 10_000
_TEAMS = ("billing", "search", "fraud", "audit", "mail", "stock", "ranking", "etl")


@dataclass(frozen=True)
class Member:
    """A member of a stable group, with its assignment."""

    group: str
    id: str
    generation: int
    topic: str
    partitions: Sequence[int]

    def commit(self, offsets: Mapping[int, int]) -> offset_commit.OffsetCommitRequest:
        entries = [
            offset_commit.OffsetCommitRequestPartition(
                partition_index=partition, committed_offset=offset, committed_leader_epoch=0, committed_metadata=""
            )
            for partition, offset in offsets.items()
        ]
        return offset_commit.OffsetCommitRequest(
            group_id=self.group,
            generation_id_or_member_epoch=self.generation,
            member_id=self.id,
            topics=[offset_commit.OffsetCommitRequestTopic(name=self.topic, partitions=entries)],
        )


def group_name(draw: random.Random) -> str:
    """Such names spread over the partitions of the offsets topic."""
    return f"{draw.choice(_TEAMS)}-{draw.getrandbits(draw.randint(24, 64)):x}"


def committed(client: ClusterClient, group: str, topic: str, partitions: Sequence[int]) -> dict[int, int]:
    """The committed offsets. Waits for the coordinator to load."""
    topics = [offset_fetch.OffsetFetchRequestTopic(name=topic, partition_indexes=list(partitions))]
    request = offset_fetch.OffsetFetchRequest(group_id=group, topics=topics)
    response = _checked(client.call_coordinator(group, GROUP_COORDINATOR, request, max_version=7))
    return {each.partition_index: each.committed_offset for each in response.topics[0].partitions}


@contextmanager
def joined(client: ClusterClient, group: str, topic: str, shares: Sequence[Sequence[int]]) -> Iterator[list[Member]]:
    """A group with one member for each share of partitions. The members leave at the end."""
    committed(client, group, topic, shares[0])
    address = client.coordinator(group)
    with ExitStack() as stack:
        connections = [stack.enter_context(Connection(address.host, address.port, CLIENT_ID, CLOCK)) for _ in shares]
        # The leader first forms the group alone. The second rebalance then waits for every member that has an id.
        ids = [_member_id(connections[0], group, topic)]
        members = _rebalance(connections[:1], group, topic, ids, shares[:1])
        if len(shares) > 1:
            ids += [_member_id(each, group, topic) for each in connections[1:]]
            members = _rebalance(connections, group, topic, ids, shares)
    yield members
    leaving = [leave_group.MemberIdentity(member_id=each) for each in ids]
    request = leave_group.LeaveGroupRequest(group_id=group, members=leaving)
    _checked(client.call_coordinator(group, GROUP_COORDINATOR, request))


def _join(group: str, topic: str, member_id: str) -> join_group.JoinGroupRequest:
    subscription = ConsumerProtocolSubscription(topics=[topic]).encode_versioned(0)
    return join_group.JoinGroupRequest(
        group_id=group,
        session_timeout_ms=_SESSION_MS,
        rebalance_timeout_ms=_REBALANCE_MS,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[join_group.JoinGroupRequestProtocol(name="range", metadata=subscription)],
    )


def _member_id(connection: Connection, group: str, topic: str) -> str:
    return str(
        _checked(connection.call(_join(group, topic, ""), _JOIN_VERSION), ErrorCode.MEMBER_ID_REQUIRED).member_id
    )


def _rebalance(
    connections: Sequence[Connection], group: str, topic: str, ids: Sequence[str], shares: Sequence[Sequence[int]]
) -> list[Member]:
    for connection, member_id in zip(connections, ids, strict=True):
        connection.send_request(_join(group, topic, member_id), _JOIN_VERSION)
    (generation,) = {_checked(each.receive_response()).generation_id for each in connections}
    assignments = [
        sync_group.SyncGroupRequestAssignment(
            member_id=member_id,
            assignment=ConsumerProtocolAssignment(
                assigned_partitions=[TopicPartition(topic=topic, partitions=list(share))]
            ).encode_versioned(0),
        )
        for member_id, share in zip(ids, shares, strict=True)
    ]
    for connection, member_id in zip(connections, ids, strict=True):
        request = sync_group.SyncGroupRequest(
            group_id=group,
            generation_id=generation,
            member_id=member_id,
            protocol_type="consumer",
            protocol_name="range",
            assignments=assignments if member_id == ids[0] else [],
        )
        _checked(connection.call(request, _SYNC_VERSION))
    return [Member(group, member_id, generation, topic, share) for member_id, share in zip(ids, shares, strict=True)]


def _checked(response: Any, expected: int = ErrorCode.NONE) -> Any:
    if response.error_code != expected:
        raise RuntimeError(f"an error response: {response}")
    return response
