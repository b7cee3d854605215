"""What leaders delivered to share groups and what they confirmed, read at the brokers so that lost responses count."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from odradek.broker.share_partitions.acknowledgements import AcknowledgeType
from odradek.broker.share_partitions.sessions import FINAL_EPOCH, INITIAL_EPOCH
from odradek.controller.zk.znodes import paths
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import decode_response
from odradek.network.server.requests.request import Request
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.history import History
from tests.simulation.real.network import Link
from tests.simulation.real.runtime import Process
from tests.simulation.real.znodes import Znodes

LOCK_MS = 1_000
MAX_LOCKS = 100
LARGEST_BATCH = 30
"""A window may exceed `MAX_LOCKS` by the rest of a batch."""
_TICK_MS = 2
"""Timers count whole milliseconds."""
_ACCEPT, _RELEASE, _REJECT, _RENEW = (AcknowledgeType[name] for name in ("ACCEPT", "RELEASE", "REJECT", "RENEW"))
_WITHOUT_EFFECT = (
    ErrorCode.INVALID_RECORD_STATE,
    ErrorCode.INVALID_REQUEST,
    ErrorCode.INVALID_SHARE_SESSION_EPOCH,
    ErrorCode.SHARE_SESSION_NOT_FOUND,
)
"""After any other error, an acknowledgement may or may not have taken effect."""


class Group(NamedTuple):
    name: str
    topics: tuple[str, ...]
    members: int
    delivery_limit: int
    offset_reset: str = "earliest"
    reads_committed: bool = False
    dead_letter_topic: str = ""


class Delivery(NamedTuple):
    """Of one record. A leader is a broker's process in one leader epoch."""

    member: str
    broker: Process
    epoch: int
    delivery_count: int
    link: Link
    expires_ms: int


@dataclass
class Life:
    """One record in one group."""

    name: str
    deliveries: list[Delivery] = field(default_factory=list)
    holds: dict[Process, Delivery] = field(default_factory=dict)
    attempts: Counter[int] = field(default_factory=Counter)
    """By type, the acknowledgements that may have taken effect."""
    ended_in: int | None = None
    """The lowest leader epoch that confirmed an accept or a reject."""
    releases: list[tuple[int, int]] = field(default_factory=list)
    """The leader epoch and the delivery count of each confirmed release."""

    def hold(self, broker: Process, now_ms: int) -> Delivery | None:
        """The delivery by this broker whose lock certainly lasts."""
        hold = self.holds.get(broker)
        return hold if hold is not None and not hold.link.broken and now_ms < hold.expires_ms else None

    def may_be_given_up(self, limit: int) -> bool:
        return bool(self.attempts[_REJECT]) or any(each.delivery_count >= limit for each in self.deliveries)

    def may_be_finished(self, limit: int) -> bool:
        return bool(self.attempts[_ACCEPT]) or self.may_be_given_up(limit)


class _Attempt(NamedTuple):
    """A record's acknowledgement that has no response yet."""

    life: Life
    type: int
    delivery: Delivery
    asked_ms: int
    newest_epoch: int
    """The highest leader epoch that had delivered any record of the partition; -1 if the lock may have ended."""


class ShareHistory:
    """A `Tap` of the network; judges as it grows."""

    response_apis = (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)

    def __init__(self, cluster: Cluster, znodes: Znodes, history: History, groups: Collection[Group]) -> None:
        self.topic_names: dict[bytes, str] = {}
        self.counts: Counter[str] = Counter()
        self._cluster = cluster
        self._znodes = znodes
        self._history = history
        self._groups = {group.name: group for group in groups}
        self._lives: dict[tuple[str, TopicPartition], dict[int, Life]] = defaultdict(dict)
        self._newest_epochs: dict[tuple[str, TopicPartition], int] = {}
        self._waiting: dict[Request, dict[TopicPartition, list[_Attempt]]] = {}

    # --- requests ---

    def asked(self, broker: Process, request: Request) -> None:
        if request.header.api_key not in self.response_apis:
            return
        message, now = request.message, self._cluster.runtime.now_ms()
        # A session that is restarted over a broken connection ends with that connection.
        epoch = message.share_session_epoch
        if epoch == FINAL_EPOCH or (epoch == INITIAL_EPOCH and request.link.transport.link.broken):
            for lives in self._lives.values():
                for life in lives.values():
                    _end_hold(life, broker, message.member_id)
        if request in self._waiting:
            return
        waiting = self._waiting[request] = defaultdict(list)
        for where, offset, kind in self._acknowledgements(message):
            life = self._lives[message.group_id, where][offset]
            own = [each for each in life.deliveries if (each.member, each.broker) == (message.member_id, broker)]
            if own:
                life.attempts[kind] += 1
                is_kept = offset >= self._history.kept_from.get(where, 0)
                is_held = is_kept and life.hold(broker, now) == own[-1]
                newest_epoch = self._newest_epochs[message.group_id, where] if is_held else -1
                waiting[where].append(_Attempt(life, kind, own[-1], now, newest_epoch))
                if kind != _RENEW:
                    _end_hold(life, broker, message.member_id)

    def _acknowledgements(self, message: Any) -> Iterator[tuple[TopicPartition, int, int]]:
        for where, partition in self._partitions(message.topics):
            for batch in partition.acknowledgement_batches:
                types = batch.acknowledge_types
                for at, offset in enumerate(range(batch.first_offset, batch.last_offset + 1)):
                    yield where, offset, types[at % len(types)]

    def _partitions(self, topics: Any) -> Iterator[tuple[TopicPartition, Any]]:
        for topic in topics:
            for partition in topic.partitions:
                yield TopicPartition(self.topic_names[topic.topic_id], partition.partition_index), partition

    # --- responses ---

    def answered(self, broker: Process, request: Request, frame: bytes) -> None:
        response: Any = decode_response(request.header, frame)
        is_fetch = request.header.api_key == ApiKey.SHARE_FETCH
        waiting = self._waiting.pop(request)
        if response.error_code in _WITHOUT_EFFECT:
            for attempts in waiting.values():
                _withdraw(attempts)
        for where, partition in self._partitions(response.responses):
            code = partition.acknowledge_error_code if is_fetch else partition.error_code
            epoch = self._leader_epoch(broker, where)
            if code in _WITHOUT_EFFECT:
                _withdraw(waiting[where])
            elif code == ErrorCode.NONE:
                for attempt in waiting[where]:
                    self._confirmed(attempt, epoch)
            if is_fetch and partition.acquired_records:
                self._acquired(broker, epoch, request, where, partition.acquired_records)

    def _leader_epoch(self, broker: Process, where: TopicPartition) -> int:
        """The broker's own. If it lost its role while the response waited, the highest that it can have had."""
        replica = broker.broker.server.replica_manager.partitions.get(where)  # type: ignore[attr-defined]
        if replica is not None and replica.is_leader:
            return int(replica.leader_epoch)
        state = self._znodes.states[paths.partition_state(where)]
        is_named = state.leader >= 0 and self._cluster.brokers[state.leader].process is broker
        return int(state.leader_epoch if is_named else state.leader_epoch - 1)

    def _confirmed(self, attempt: _Attempt, epoch: int) -> None:
        life, kind, delivery, asked_ms, newest_epoch = attempt
        if kind != _RENEW and delivery.epoch == epoch < newest_epoch:
            self._history.broken(
                Invariant.SHARE_FENCING,
                f"leader epoch {epoch} confirms an acknowledgement of {life.name} after deliveries in {newest_epoch}",
            )
        self.counts[AcknowledgeType(kind).name.lower()] += 1
        if kind == _RELEASE:
            life.releases.append((epoch, delivery.delivery_count))
        elif kind == _RENEW:
            hold = life.holds.get(delivery.broker)
            if hold is not None and hold.member == delivery.member and asked_ms < hold.expires_ms:
                life.holds[delivery.broker] = hold._replace(expires_ms=asked_ms + LOCK_MS - _TICK_MS)
        else:
            life.ended_in = epoch if life.ended_in is None else min(epoch, life.ended_in)
            newest = max(each.epoch for each in life.deliveries)
            if newest > epoch:
                self._history.broken(
                    Invariant.SHARE_FINALITY,
                    f"the end of {life.name} is confirmed in leader epoch {epoch} after its delivery in {newest}",
                )

    def _acquired(self, broker: Process, epoch: int, request: Request, where: TopicPartition, ranges: Any) -> None:
        group, member = self._groups[request.message.group_id], request.message.member_id
        shown = [(each.first_offset, each.last_offset, each.delivery_count) for each in ranges]
        self._cluster.note(f"{member} acquires {shown} of {where} from {broker.name} in leader epoch {epoch}")
        lives, expires_ms = self._lives[group.name, where], self._cluster.runtime.now_ms() + LOCK_MS - _TICK_MS
        self._newest_epochs[group.name, where] = max(epoch, self._newest_epochs.get((group.name, where), epoch))
        for first, last, count in shown:
            delivery = Delivery(member, broker, epoch, count, request.link.transport.link, expires_ms)
            for offset in range(first, last + 1):
                life = lives.setdefault(offset, Life(f"offset {offset} of {where} in {group.name}"))
                self._check_delivery(group, life, delivery)
                self.counts["redelivered" if life.deliveries else "delivered"] += 1
                life.deliveries.append(delivery)
                life.holds[broker] = delivery
        self._check_window(broker, group, where, shown[-1][1])

    def _check_delivery(self, group: Group, life: Life, delivery: Delivery) -> None:
        """A deposed leader may deliver from memory what a later one has confirmed the end or the release of."""
        broken, count = self._history.broken, delivery.delivery_count
        what = f"{life.name} is delivered to {delivery.member} with count {count} in leader epoch {delivery.epoch}"
        if life.ended_in is not None:
            if delivery.epoch >= life.ended_in:
                broken(Invariant.SHARE_FINALITY, f"{what}, though epoch {life.ended_in} confirmed its end")
            self.counts["stale"] += 1
        hold = life.hold(delivery.broker, self._cluster.runtime.now_ms())
        if hold is not None and hold.epoch == delivery.epoch:
            broken(Invariant.SHARE_EXCLUSION, f"{what}, while {hold.member} holds it")
        if count > group.delivery_limit:
            broken(Invariant.SHARE_DELIVERY_COUNT, f"{what}, beyond the limit of {group.delivery_limit}")
        for epoch, released in life.releases:
            if delivery.epoch >= epoch and count <= released:
                broken(Invariant.SHARE_DELIVERY_COUNT, f"{what}, though epoch {epoch} released delivery {released}")

    def _check_window(self, broker: Process, group: Group, where: TopicPartition, last: int) -> None:
        """The leader's window is bounded, so what lies further back must be finished."""
        for partition in broker.broker.server.context.share_partitions().loaded():  # type: ignore[attr-defined]
            size = partition._window.end - partition._window.start
            if size > MAX_LOCKS + LARGEST_BATCH:
                self._history.broken(
                    Invariant.SHARE_WINDOW, f"{broker.name} has {size} offsets of {partition} in flight"
                )
        first, below = self._history.kept_from.get(where, 0), last - MAX_LOCKS - LARGEST_BATCH
        lives = self._lives[group.name, where]
        for offset in range(max(first, below - MAX_LOCKS), below):
            if offset in lives and not lives[offset].may_be_finished(group.delivery_limit):
                self._history.broken(
                    Invariant.SHARE_DELIVERY, f"{lives[offset].name} is passed over: offset {last} is delivered"
                )

    # --- at the end ---

    def check_end(self, group: Group, where: TopicPartition, dead_letters: Collection[int]) -> None:
        """The group's start offset has reached the end of the log; `dead_letters` are the offsets that have one."""
        lives, broken = self._lives[group.name, where], self._history.broken
        first = self._history.kept_from.get(where, 0)
        if group.offset_reset == "latest":
            if not lives:
                return
            first = max(first, min(lives))
        for offset in self._history.last.get(where, ()):
            life = lives.get(offset) or Life(f"offset {offset} of {where} in {group.name}")
            if offset < first:
                continue
            if not life.may_be_finished(group.delivery_limit):
                counts = [each.delivery_count for each in life.deliveries]
                broken(Invariant.SHARE_DELIVERY, f"{life.name} is passed over, with the delivery counts {counts}")
            if group.dead_letter_topic and not life.attempts[_ACCEPT] and offset not in dead_letters:
                broken(Invariant.DEAD_LETTERS, f"{life.name} is rejected or exhausted, and has no dead letter")
        for offset in dead_letters:
            life = lives.get(offset) or Life(f"offset {offset} of {where} in {group.name}")
            if not life.may_be_given_up(group.delivery_limit):
                broken(Invariant.DEAD_LETTERS, f"{life.name} has a dead letter, but is neither rejected nor exhausted")
        self.counts["dead letters"] += len(dead_letters)


def _end_hold(life: Life, broker: Process, member: str) -> None:
    if broker in life.holds and life.holds[broker].member == member:
        del life.holds[broker]


def _withdraw(attempts: list[_Attempt]) -> None:
    for attempt in attempts:
        attempt.life.attempts[attempt.type] -= 1
