"""Share consumers (KIP-932): they heartbeat, fetch from the leaders of their assignment, and acknowledge at random."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any

from odradek.broker.coordinators.groups.share.requests import JOIN_EPOCH, LEAVE_EPOCH
from odradek.broker.share_partitions.acknowledgements import AcknowledgeType
from odradek.broker.share_partitions.sessions import FINAL_EPOCH, INITIAL_EPOCH
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import share_acknowledge, share_fetch
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import GROUP, Client
from tests.simulation.real.history import History
from tests.simulation.real.members import ELSEWHERE
from tests.simulation.real.share_history import LOCK_MS, Group
from tests.support.batches import iter_batches

HEARTBEAT_MS = 300
_KEEP, _FORGET = "keep", "forget"
_WEIGHTS = {
    AcknowledgeType.ACCEPT: 70,
    AcknowledgeType.RELEASE: 10,
    AcknowledgeType.REJECT: 5,
    AcknowledgeType.RENEW: 5,
    _KEEP: 7,
    _FORGET: 3,
}
_POISON = 23
"""Every record whose offset is a multiple of this is always released, and so reaches the delivery limit."""
_NOT_A_MEMBER = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)

Decisions = dict[TopicPartition, list[tuple[int, int]]]
"""Offsets in ascending order, each with its acknowledge type."""


@dataclass
class _Session:
    connection: Connection
    epoch: int = INITIAL_EPOCH
    partitions: set[TopicPartition] = field(default_factory=set)
    held: dict[TopicPartition, set[int]] = field(default_factory=dict)


class ShareMember(Client):
    """Until `is_calm` it also stalls, forgets records, closes sessions, disconnects and leaves."""

    def __init__(self, cluster: Cluster, name: str, history: History, group: Group, names: Mapping[bytes, str]) -> None:
        super().__init__(cluster, name, history)
        self.is_calm = False
        self._group = group
        self._names = names
        self._ids = {name: topic_id for topic_id, name in names.items()}
        self._acquire_mode = 0
        self._sessions: dict[int, _Session] = {}
        self._begin_anew()

    def _begin_anew(self) -> None:
        self._member_id = f"{self.name}-{self.rng.getrandbits(16):04x}"
        self._acquire_mode = 1 - self._acquire_mode if self.steps else self.rng.randrange(2)
        self._epoch = JOIN_EPOCH
        self._assigned: list[TopicPartition] = []
        self._heartbeat_due_ms = 0
        self.forget()

    def work(self) -> None:
        while self.more():
            try:
                if self.cluster.runtime.now_ms() >= self._heartbeat_due_ms:
                    self._heartbeat()
            except ConnectionFailed:
                self._coordinators.clear()
            try:
                self._poll()
                if not self.is_calm:
                    self._misbehave()
            except ConnectionFailed:
                self.again()
            self.pause(self.rng.randint(1, 100))

    def _misbehave(self) -> None:
        what = self.rng.random()
        if what < 0.02:
            self.pause(self.rng.randint(LOCK_MS // 2, 3 * LOCK_MS))
        elif what < 0.03:
            self._leave()
        elif what < 0.04:
            self.cluster.note(f"{self._member_id} crashes")
            self._disconnect()
            self._begin_anew()
        elif what < 0.06:
            self._disconnect()
        elif what < 0.08:
            for session in self._sessions.values():
                session.epoch = INITIAL_EPOCH  # a restarted session keeps its records
        elif what < 0.13:
            self.forget()

    def _disconnect(self) -> None:
        for connection in self._connections.values():
            connection.close()
        self._sessions.clear()

    # --- membership ---

    def _heartbeat(self) -> None:
        self._heartbeat_due_ms = self.cluster.runtime.now_ms() + HEARTBEAT_MS
        request = ShareGroupHeartbeatRequest(
            group_id=self._group.name,
            member_id=self._member_id,
            member_epoch=self._epoch,
            subscribed_topic_names=list(self._group.topics) if self._epoch == JOIN_EPOCH else None,
        )
        response = self.ask(self.coordinator(self._group.name, GROUP), request, 1)
        code = ErrorCode.of(response.error_code)
        if code in _NOT_A_MEMBER:
            self._epoch, self._assigned = JOIN_EPOCH, []
        elif code in ELSEWHERE:
            self._coordinators.clear()
        elif code is not ErrorCode.NONE:
            self.history.broken(Invariant.GROUP_MEMBERSHIP, f"{self._member_id} is told {code.name}")
        else:
            self._epoch = response.member_epoch
            if response.assignment is not None:
                self._assigned = sorted(
                    TopicPartition(self._names[topic.topic_id], number)
                    for topic in response.assignment.topic_partitions
                    for number in topic.partitions
                )
                self.cluster.note(f"{self._member_id} has {', '.join(map(str, self._assigned)) or 'nothing'}")

    def _leave(self) -> None:
        self.cluster.note(f"{self._member_id} leaves")
        request = ShareGroupHeartbeatRequest(
            group_id=self._group.name, member_id=self._member_id, member_epoch=LEAVE_EPOCH
        )
        try:
            for session in self._sessions.values():
                if session.epoch != INITIAL_EPOCH:
                    session.epoch = FINAL_EPOCH
                    self._acknowledge(session, self._decide(session))
            self.ask(self.coordinator(self._group.name, GROUP), request, 1)
        finally:
            self._sessions.clear()
            self._begin_anew()

    # --- records ---

    def _poll(self) -> None:
        """One request to one broker: a leader of the assignment, or one of which it still holds records."""
        leaders = {where: self.leader(*where) for where in self._assigned}
        holding = [broker for broker, session in self._sessions.items() if any(session.held.values())]
        brokers = sorted({*leaders.values(), *holding})
        if not brokers:
            return
        broker = self.rng.choice(brokers)
        if broker in self._sessions and self._sessions[broker].connection.closed:
            del self._sessions[broker]
        session = self._sessions.setdefault(broker, _Session(self.connection(broker)))
        decisions = {} if session.epoch == INITIAL_EPOCH else self._decide(session)
        if decisions and self.rng.random() < 0.4:
            self._acknowledge(session, decisions)
        else:
            self._fetch(session, {where for where, leader in leaders.items() if leader == broker}, decisions)

    def _decide(self, session: _Session) -> Decisions:
        """The same for all records of a partition, or something for each."""
        decisions: Decisions = {}
        for where, held in sorted(session.held.items()):
            choices = self.rng.choices(list(_WEIGHTS), list(_WEIGHTS.values()), k=self.rng.choice((1, len(held) or 1)))
            if self.is_calm and len(held) > 1 and choices == [AcknowledgeType.RELEASE]:
                continue  # last attempts come one at a time, so a window that is released twice takes a minute
            for at, offset in enumerate(sorted(held)):
                choice: Any = AcknowledgeType.RELEASE if offset % _POISON == 0 else choices[at % len(choices)]
                if choice == _KEEP or (choice == _FORGET and self.is_calm):
                    continue
                if choice != AcknowledgeType.RENEW:
                    held.remove(offset)
                if choice != _FORGET:
                    decisions.setdefault(where, []).append((offset, choice))
        return decisions

    def _acknowledge(self, session: _Session, decisions: Decisions) -> None:
        topics = [
            share_acknowledge.AcknowledgeTopic(
                topic_id=self._ids[where.topic],
                partitions=[
                    share_acknowledge.AcknowledgePartition(
                        partition_index=where.partition, acknowledgement_batches=_batches(share_acknowledge, decided)
                    )
                ],
            )
            for where, decided in decisions.items()
        ]
        self._exchange(session, share_acknowledge.ShareAcknowledgeRequest(topics=topics), decisions)

    def _fetch(self, session: _Session, wanted: set[TopicPartition], decisions: Decisions) -> None:
        known = set() if session.epoch == INITIAL_EPOCH else session.partitions
        request = share_fetch.ShareFetchRequest(max_bytes=0, share_acquire_mode=self._acquire_mode)
        for where in sorted((wanted - known) | decisions.keys()):
            batches = _batches(share_fetch, decisions.get(where, []))
            partition = share_fetch.FetchPartition(partition_index=where.partition, acknowledgement_batches=batches)
            request.topics.append(share_fetch.FetchTopic(topic_id=self._ids[where.topic], partitions=[partition]))
        request.forgotten_topics_data = [
            share_fetch.ForgottenTopic(topic_id=self._ids[where.topic], partitions=[where.partition])
            for where in sorted((known | decisions.keys()) - wanted)
        ]
        if not _has_renewal(decisions):
            request.max_records = request.batch_size = self.rng.choice((2, 10, 50, 500))
            request.max_bytes, request.min_bytes = self.rng.choice(
                ((1 << 20, 1), (1 << 20, 1), (1 << 20, 300), (300, 1))
            )
            request.max_wait_ms = self.rng.choice((0, 100, 300))
        session.partitions = wanted
        for where, partition in self._exchange(session, request, decisions):
            self._take(session, where, partition)

    def _exchange(self, session: _Session, request: Any, decisions: Decisions) -> list[tuple[TopicPartition, Any]]:
        """The partitions of the response. Raises ConnectionFailed."""
        request.group_id, request.member_id = self._group.name, self._member_id
        request.share_session_epoch, request.is_renew_ack = session.epoch, _has_renewal(decisions)
        response = session.connection.call(request, 2)
        session.epoch = INITIAL_EPOCH if response.error_code else session.epoch + 1
        self._on_error(response.error_code, response.error_message)
        found = [
            (TopicPartition(self._names[topic.topic_id], each.partition_index), each)
            for topic in response.responses
            for each in topic.partitions
        ]
        for where, each in found:
            self._on_error(each.error_code, each.error_message)
            if where in decisions:
                code = ErrorCode.of(getattr(each, "acknowledge_error_code", each.error_code))
                shown = " ".join(f"{offset}:{AcknowledgeType(kind).name}" for offset, kind in decisions[where])
                self.cluster.note(f"{self._member_id} acknowledges {shown} of {where}: {code.name}")
        return found

    def _on_error(self, code: int, message: str | None) -> None:
        if code == ErrorCode.UNKNOWN_SERVER_ERROR:
            self.history.broken(Invariant.SHARE_DELIVERY, f"{self._member_id} is told UNKNOWN_SERVER_ERROR: {message}")
        if code not in (ErrorCode.NONE, ErrorCode.INVALID_RECORD_STATE):
            self._leaders.clear()

    def _take(self, session: _Session, where: TopicPartition, partition: Any) -> None:
        """Like Kafka's share consumer, it relies on the broker to leave out aborted records and markers."""
        values = {
            record.offset: record.value or b""
            for batch in iter_batches(memoryview(bytes(partition.records or b"")))
            if not batch.is_control
            for record in iter_records(batch)
        }
        for each in partition.acquired_records:
            for offset in range(each.first_offset, each.last_offset + 1):
                if offset not in values:
                    self.history.broken(Invariant.SHARE_DELIVERY, f"offset {offset} of {where} comes without a record")
                self.history.read(*where, offset, values[offset], self._group.reads_committed and where.topic == "bank")
                session.held.setdefault(where, set()).add(offset)


def _has_renewal(decisions: Decisions) -> bool:
    return any(kind == AcknowledgeType.RENEW for decided in decisions.values() for _, kind in decided)


def _batches(messages: Any, decided: list[tuple[int, int]]) -> list[Any]:
    """A batch for each range of consecutive offsets, with a single type where all are the same."""
    batches = []
    for _, consecutive in groupby(enumerate(decided), key=lambda each: each[1][0] - each[0]):
        offsets, types = zip(*(each for _, each in consecutive), strict=True)
        batches.append(
            messages.AcknowledgementBatch(
                first_offset=offsets[0],
                last_offset=offsets[-1],
                acknowledge_types=list(types[:1] if len(set(types)) == 1 else types),
            )
        )
    return batches
