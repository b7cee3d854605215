"""A member of a classic consumer group. It gives up all its partitions at each rebalance.

As the group's leader it assigns them by one of the strategies that Kafka's clients have in common.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from odradek.cli.records.consuming.group_offsets import commit_errors, stable_offsets
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.view import view
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.group_offsets import NO_MEMBER, Membership
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError
from odradek.network.protocol.message import Request, payload_version
from odradek.network.protocol.messages import consumer_protocol_assignment as assignment
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest
from odradek.network.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from odradek.timer.clock import Clock
from odradek.timer.worker import Worker

SESSION_TIMEOUT_MS = 45_000
REBALANCE_TIMEOUT_MS = 300_000
HEARTBEAT_INTERVAL_MS = 1_000
_LEAVE_TIMEOUT_MS = 3_000
_LEAVE_ONE_MEMBER = 2  # the last version of LeaveGroup with a single member
_REJOIN = (
    ErrorCode.MEMBER_ID_REQUIRED,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
)
_WRONG_TYPE = (ErrorCode.INCONSISTENT_GROUP_PROTOCOL, ErrorCode.GROUP_ID_NOT_FOUND)
_ADVICE = {
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: "its members use neither the range nor the roundrobin assignor",
}
Payload = TypeVar("Payload", ConsumerProtocolSubscription, assignment.ConsumerProtocolAssignment)
_Topics = Mapping[str, frozenset[str]]
"""The topics of each member. Each topic has a member, and the members come in the order of the assignment."""
_Assignor = Callable[[_Topics, Mapping[str, int]], Iterator[tuple[str, TopicPartition]]]
"""From the members' topics and the topics' partition counts to a member for each partition."""


def by_range(members: _Topics, counts: Mapping[str, int]) -> Iterator[tuple[str, TopicPartition]]:
    """Consecutive partitions of each topic. The first members get one more where they do not divide evenly."""
    for topic, count in sorted(counts.items()):
        readers = [member for member, topics in members.items() if topic in topics]
        share, extra = divmod(count, len(readers))
        owners = (member for index, member in enumerate(readers) for _ in range(share + (index < extra)))
        yield from ((member, TopicPartition(topic, number)) for number, member in enumerate(owners))


def by_round_robin(members: _Topics, counts: Mapping[str, int]) -> Iterator[tuple[str, TopicPartition]]:
    """Assign each partition to the next member that reads its topic."""
    turns = itertools.cycle(members)
    for topic, count in sorted(counts.items()):
        for number in range(count):
            yield next(member for member in turns if topic in members[member]), TopicPartition(topic, number)


_ASSIGNORS: dict[str, _Assignor] = {"range": by_range, "roundrobin": by_round_robin}


class GroupMember:
    """Acts as a member of a classic consumer group.

    Heartbeats have their own thread, so that a slow reader of the output does not end the session.
    """

    def __init__(self, client: ClusterClient, clock: Clock, group: str) -> None:
        self.group = group
        self._client = client
        self._clock = clock
        self._membership = NO_MEMBER
        self._outdated = NO_MEMBER
        """The last membership of which the coordinator has said that it is over."""
        self._topics: frozenset[str] = frozenset()
        self._assigned_from: tuple[frozenset[str], dict[str, int]] | None = None
        """For the leader: the topics of all members, and the partition counts that it has assigned."""
        self._heartbeats = Worker("consume-heartbeat", self._heartbeat, clock)

    @property
    def must_rejoin(self) -> bool:
        return self._outdated is self._membership

    def check(self, topics: Iterable[str]) -> None:
        """Ask for a rebalance if the member's topics have changed, or the partitions that it has assigned."""
        led = self._assigned_from
        if frozenset(topics) != self._topics or (led is not None and self._partition_counts(led[0]) != led[1]):
            self._outdated = self._membership

    def join(self, topics: Iterable[str]) -> list[TopicPartition]:
        """Wait for the end of a rebalance and return the member's partitions. Raises CommandError."""
        self._topics = frozenset(topics)
        while True:
            response = self._call(self._join_request(), REBALANCE_TIMEOUT_MS)
            if response.error_code in (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED):
                self._membership = Membership(response.generation_id, response.member_id)
            if not response.error_code:
                response = self._call(self._sync_request(response), REBALANCE_TIMEOUT_MS)
            if not response.error_code:
                break
            self._require_rejoin(response.error_code)
            if response.error_code == ErrorCode.UNKNOWN_MEMBER_ID:
                self._membership = NO_MEMBER
        # A new object: an error of a heartbeat that was sent during the rebalance does not apply to it.
        self._membership = Membership(*self._membership)
        if not self._heartbeats.is_started:
            self._heartbeats.start()
        if not response.assignment:
            return []
        found = _decoded(assignment.ConsumerProtocolAssignment, response.assignment).assigned_partitions
        return [TopicPartition(each.topic, number) for each in found for number in each.partitions]

    def committed(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """The offsets that the group has, once no transaction is about to change them. Raises CommandError."""
        return stable_offsets(self._client, self._clock, self.group, partitions)

    def commit(self, offsets: Mapping[TopicPartition, int]) -> bool:
        """Commit offsets.

        Returns False if the member has lost its partitions, and raises CommandError for other errors.
        """
        errors = commit_errors(self._client, self._clock, self.group, offsets, self._membership)
        for code in errors:
            self._require_rejoin(code)
            self._outdated = self._membership
        return not errors

    def leave(self) -> None:
        """Leave the group. If the coordinator cannot be reached, the session timeout removes the member."""
        self._heartbeats.request_stop()
        if self._membership.member_id:
            request = LeaveGroupRequest(group_id=self.group, member_id=self._membership.member_id)
            with contextlib.suppress(OSError, ApiError, ProtocolError):
                self._call(request, _LEAVE_TIMEOUT_MS, _LEAVE_ONE_MEMBER)

    def _call(self, request: Request, timeout_ms: int | None, max_version: int | None = None) -> Any:
        return self._client.call_coordinator(
            self.group, GROUP_COORDINATOR, request, timeout_ms, max_version=max_version
        )

    def _require_rejoin(self, code: int) -> None:
        if code in _WRONG_TYPE and view(self._client, self.group).is_share:
            raise CommandError(f"group {self.group} is a share group: add --group-protocol share")
        if code not in _REJOIN:
            raise CommandError(f"group {self.group}: {describe(code, _ADVICE.get(ErrorCode.of(code)))}")

    def _join_request(self) -> JoinGroupRequest:
        subscription = ConsumerProtocolSubscription(topics=sorted(self._topics)).encode_versioned(0)
        return JoinGroupRequest(
            group_id=self.group,
            session_timeout_ms=SESSION_TIMEOUT_MS,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            member_id=self._membership.member_id,
            protocol_type="consumer",
            protocols=[JoinGroupRequestProtocol(name=name, metadata=subscription) for name in _ASSIGNORS],
        )

    def _sync_request(self, joined: Any) -> SyncGroupRequest:
        self._assigned_from = None
        return SyncGroupRequest(
            group_id=self.group,
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            protocol_type="consumer",
            protocol_name=joined.protocol_name,
            assignments=self._assignments(joined) if joined.leader == joined.member_id else [],
        )

    def _assignments(self, joined: Any) -> list[SyncGroupRequestAssignment]:
        # Static members come first, in the order of their instance ids, so they keep their partitions.
        ordered = sorted(joined.members, key=lambda m: (not m.group_instance_id, m.group_instance_id or m.member_id))
        members = {m.member_id: frozenset(_decoded(ConsumerProtocolSubscription, m.metadata).topics) for m in ordered}
        topics = frozenset().union(*members.values())
        counts = self._partition_counts(topics)
        self._assigned_from = topics, counts
        shares: dict[str, dict[str, list[int]]] = {member: {} for member in members}
        for member, (topic, number) in _ASSIGNORS[joined.protocol_name](members, counts):
            shares[member].setdefault(topic, []).append(number)
        return [SyncGroupRequestAssignment(member_id=member, assignment=_encoded(shares[member])) for member in members]

    def _partition_counts(self, topics: frozenset[str]) -> dict[str, int]:
        found = self._client.metadata(sorted(topics)).topics
        return {name: len(topic.partitions) for name, topic in found.items() if topic.partitions}

    def _heartbeat(self) -> float:
        membership = self._membership
        request = HeartbeatRequest(
            group_id=self.group, generation_id=membership.generation, member_id=membership.member_id
        )
        # The command's own requests report a cluster that stays unreachable.
        with contextlib.suppress(OSError, ApiError, ProtocolError):
            code = ErrorCode.of(self._call(request, None).error_code)
            if code and not code.retriable and membership is self._membership:
                self._outdated = membership
        return HEARTBEAT_INTERVAL_MS


def _decoded(kind: type[Payload], data: bytes) -> Payload:
    """Decode a payload of the consumer protocol as version 0.

    Later versions only append fields, and those of version 0 are enough.
    """
    payload_version(data)
    return kind.decode_from(data, 2, 0)[0]


def _encoded(share: Mapping[str, list[int]]) -> bytes:
    topics = [assignment.TopicPartition(topic=topic, partitions=numbers) for topic, numbers in share.items()]
    return assignment.ConsumerProtocolAssignment(assigned_partitions=topics).encode_versioned(0)
