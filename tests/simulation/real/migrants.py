"""Static and dynamic members that restart under either protocol, so that their group migrates in both directions."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable
from typing import Any

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import consumer_protocol_assignment as embedded
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest, MemberIdentity
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.sync_group import SyncGroupRequest, SyncGroupRequestAssignment
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster, partition_of_group
from tests.simulation.real.client import GROUP, PARTITIONS
from tests.simulation.real.consumer_members import by_topic
from tests.simulation.real.group_history import GroupHistory
from tests.simulation.real.members import ELSEWHERE, REBALANCE_MS, SESSION_MS, TOPIC, JoinAgain, Offsets
from tests.simulation.real.recreation import RECREATED

NAME = "migrants"
_TOPICS = [TOPIC, RECREATED]
_PHASE_MS = 2_500
"""In every other period of this length, members restart with the classic protocol only."""
_LEAVE, _STATIC_LEAVE = -1, -2
_NOT_A_MEMBER = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.FENCED_INSTANCE_ID,
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.GROUP_ID_NOT_FOUND,
    ErrorCode.UNRELEASED_INSTANCE_ID,
)
_JOIN_AGAIN = (ErrorCode.MEMBER_ID_REQUIRED, ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION)


class Migrant(Offsets):
    """`held` has the partitions of `TOPIC` that the member owns or is revoking, each with the time when it got it."""

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        history: GroupHistory,
        topic_id: bytes,
        peers: list[Migrant],
        counts: Counter[str],
        *,
        is_static: bool,
    ) -> None:
        super().__init__(cluster, name, history, NAME)
        self.instance_id = name if is_static else None
        self.held: dict[int, int] = {}
        self.is_calm = False
        """Whether the member no longer restarts."""
        self.confirmed_ns = 0
        """When the last heartbeat was sent that the coordinator accepted."""
        self._topic_id = topic_id
        self._peers = peers
        self._counts = counts
        self._is_released = True
        """Whether no member of the consumer protocol can hold the instance id."""
        self._is_sure = False
        """Whether the last response came from the broker that was the coordinator throughout."""

    def work(self) -> None:
        while not self.is_over():
            is_classic = self.groups.now() // 1_000_000 // _PHASE_MS % 2 == 0 or self.rng.random() < 0.15
            self.cluster.note(f"{self.name} starts with the {'classic' if is_classic else 'consumer'} protocol")
            with contextlib.suppress(JoinAgain):
                (self._as_classic if is_classic else self._as_consumer)()
            self.held = {}
            self.pause(self.rng.randint(10, 150))

    def _stays(self) -> bool:
        return self.more() and (self.is_calm or self.rng.random() > 0.18)

    def _call(self, request: Any, version: int, code_of: Callable[[Any], int] = lambda each: each.error_code) -> Any:
        """A response that does not send the member elsewhere. Raises JoinAgain if it is not a member."""

        def attempt() -> Any:
            broker, where = self.cluster.brokers[self.coordinator(NAME, GROUP)], partition_of_group(NAME)
            before = broker is self.cluster.coordinator_of(where) and broker.loaded(where)
            was_released = self._is_released
            if isinstance(request, ConsumerGroupHeartbeatRequest) and request.member_epoch == 0:
                self._is_released = False
            response = self.ask(broker.id, request, version)
            self._is_sure = broker is self.cluster.coordinator_of(where) and broker.loaded(where) is before
            code = ErrorCode.of(code_of(response))
            if code is ErrorCode.UNRELEASED_INSTANCE_ID and was_released and self._is_sure:
                self.history.broken(Invariant.STATIC_MEMBERSHIP, f"{self.name} was closed, and now gets {code.name}")
            if code in _NOT_A_MEMBER:
                self.cluster.note(f"{self.name} gets {code.name} for {type(request).__name__}")
                raise JoinAgain(code.name)
            if code and code not in (*ELSEWHERE, *_JOIN_AGAIN, ErrorCode.STALE_MEMBER_EPOCH):
                self.history.broken(Invariant.GROUP_MEMBERSHIP, f"{self.name} gets {code.name} for {request}")
            return None if code in ELSEWHERE else response

        return self.until(attempt)

    # -- both protocols ------------------------------------------------------------------------------------------------

    def _take(self, partitions: set[int]) -> None:
        new = sorted(partitions - self.held.keys())
        self.held |= dict.fromkeys(new, self.groups.now())
        for partition in new:
            self.cluster.note(f"{self.name} gets partition {partition} as {self.member_id} in epoch {self.epoch}")
            self.fetch(partition)

    def _confirmed(self, sent_ns: int) -> None:
        """The coordinator has accepted a heartbeat, so it has not given this member's partitions to another."""
        if not self._is_sure:
            return
        self.confirmed_ns = sent_ns
        for peer in self._peers:
            for partition in self.held.keys() & peer.held.keys():
                if self.held[partition] < peer.held[partition] < sent_ns:
                    self.history.broken(
                        Invariant.GROUP_OWNERSHIP, f"{peer.name} got partition {partition}, which {self.name} holds"
                    )

    def _work_a_while(self) -> None:
        if self.held and self.rng.random() < 0.4:
            partition = self.rng.choice(sorted(self.held))
            offset = self.groups.commits(partition, self.groups.newest)
            wanted = OffsetCommitRequestPartition(partition_index=partition, committed_offset=offset)
            request = OffsetCommitRequest(
                group_id=NAME,
                generation_id_or_member_epoch=self.epoch,
                member_id=self.member_id,
                group_instance_id=self.instance_id,
                topics=[OffsetCommitRequestTopic(name=TOPIC, partitions=[wanted])],
            )
            if not _commit_error(self._call(request, 9, _retriable_commit_error)):
                self.groups.committed(self.name, partition, offset)
        self.pause(self.rng.randint(20, 250))

    # -- the classic protocol ------------------------------------------------------------------------------------------

    def _as_classic(self) -> None:
        self.member_id = ""
        is_joined = False
        while self._stays():
            if not is_joined:
                self.held = {}
                is_joined = self._join()
                continue
            sent_ns = self.groups.now()
            is_joined = not self._call(HeartbeatRequest(**self._identity()), 3).error_code
            if is_joined:
                self._confirmed(sent_ns)
                self._work_a_while()
        self.held = {}
        if self.member_id and self.rng.random() < (0.2 if self.instance_id else 0.8):
            # An administrator names a static member by its instance id alone.
            member = MemberIdentity(group_instance_id=self.instance_id)
            member.member_id = "" if self.instance_id else self.member_id
            self._call(LeaveGroupRequest(group_id=NAME, members=[member]), 4)

    def _identity(self) -> dict[str, Any]:
        member = {"member_id": self.member_id, "group_instance_id": self.instance_id}
        return {"group_id": NAME, "generation_id": self.epoch, **member}

    def _join(self) -> bool:
        subscription = ConsumerProtocolSubscription(topics=_TOPICS).encode_versioned(1)
        request = JoinGroupRequest(
            group_id=NAME,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=REBALANCE_MS,
            member_id=self.member_id,
            group_instance_id=self.instance_id,
            protocol_type="consumer",
            protocols=[JoinGroupRequestProtocol(name="in turn", metadata=subscription)],
        )
        joined = self._call(request, self.rng.choice((6, 9)))
        if joined.error_code in (ErrorCode.NONE, ErrorCode.MEMBER_ID_REQUIRED):
            self.member_id, self.epoch = joined.member_id, joined.generation_id
        if joined.error_code:
            return False
        everybody = [] if joined.skip_assignment else sorted(each.member_id for each in joined.members)
        assignments = [
            SyncGroupRequestAssignment(member_id=member, assignment=_encode(range(at, PARTITIONS, len(everybody))))
            for at, member in enumerate(everybody)
        ]
        synced = self._call(SyncGroupRequest(assignments=assignments, **self._identity()), 4)
        if synced.error_code:
            return False
        self._is_released |= self._is_sure
        self._counts["classic joins"] += 1
        self._take(_decode(bytes(synced.assignment)))
        return True

    # -- the consumer protocol -----------------------------------------------------------------------------------------

    def _as_consumer(self) -> None:
        self.member_id, self.epoch = f"{self.name}-{self.rng.getrandbits(32):08x}", 0
        assigned: frozenset[tuple[bytes, int]] = frozenset()
        by_regex = {"subscribed_topic_names": [], "subscribed_topic_regex": "|".join(_TOPICS)}
        subscription = by_regex if self.rng.random() < 0.3 else {"subscribed_topic_names": _TOPICS}
        while self._stays():
            self.held = {number: at for number, at in self.held.items() if (self._topic_id, number) in assigned}
            sent_ns = self.groups.now()
            response = self._beat(
                self.epoch,
                rebalance_timeout_ms=REBALANCE_MS,
                topic_partitions=by_topic(assigned),
                **subscription,
            )
            self._counts["consumer joins"] += self.epoch == 0
            self.epoch = response.member_epoch
            self._confirmed(sent_ns)
            if response.assignment is not None:
                topics = response.assignment.topic_partitions
                assigned = frozenset((bytes(each.topic_id), number) for each in topics for number in each.partitions)
                self._take({number for topic_id, number in assigned if topic_id == self._topic_id})
            self._work_a_while()
        self.held = {}
        if self.epoch and self.rng.random() < 0.85:
            self._beat(_STATIC_LEAVE if self.instance_id and self.rng.random() < 0.7 else _LEAVE)
            self._is_released |= self._is_sure
        elif self.instance_id:
            with contextlib.suppress(ConnectionFailed):
                removal = LeaveGroupRequest(group_id=NAME, members=[MemberIdentity(group_instance_id=self.instance_id)])
                self.ask(self.coordinator(NAME, GROUP), removal, 4)

    def _beat(self, epoch: int, **more: Any) -> Any:
        request = ConsumerGroupHeartbeatRequest(
            group_id=NAME, member_id=self.member_id, member_epoch=epoch, instance_id=self.instance_id, **more
        )
        return self._call(request, 1)


def _commit_error(response: Any) -> int:
    return int(response.topics[0].partitions[0].error_code)


def _retriable_commit_error(response: Any) -> int:
    """A broker that has just started may not know the topic yet."""
    code = _commit_error(response)
    return ErrorCode.COORDINATOR_NOT_AVAILABLE if code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION else code


def _encode(partitions: range) -> bytes:
    topics = [embedded.TopicPartition(topic=name, partitions=list(partitions)) for name in _TOPICS]
    return embedded.ConsumerProtocolAssignment(assigned_partitions=topics).encode_versioned(1)


def _decode(assignment: bytes) -> set[int]:
    topics = embedded.ConsumerProtocolAssignment.decode_versioned(assignment).assigned_partitions if assignment else []
    return {number for each in topics if each.topic == TOPIC for number in each.partitions}
