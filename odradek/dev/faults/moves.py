"""Rebalances in which partitions move, as when another consumer joins a group and leaves again.

Every member gives up its partitions in the orderly way of its protocol. Members with equal subscriptions then get each
other's. The coordinator never stores an assignment that the members would keep without partitions, so a group
recovers by itself if its broker is killed during a move.

In a handover, one partition is assigned to nobody for a while, which its consumer cannot tell from another member
having it. Only this broker knows that, so the caller must start a plain move if the partition does not come back.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.changes import SetEpoch, SetTarget, SetTargetEpoch, Update
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.requests.context import BrokerContext
from odradek.dev.faults.relay import Later, Serve, serve_amended
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.message import payload_version
from odradek.network.protocol.messages.consumer_group_heartbeat import Assignment, TopicPartitions
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.server.requests.request import Request

T = TypeVar("T")

_HURRIED_HEARTBEAT_MS: Final = 200
"""For members of the consumer protocol, whose interval the broker sets."""
_REJOIN_MS: Final = 1_000
_AWAY_MS: Final = 2_500
"""How long a handover lasts. It ends before the next heartbeat of a classic consumer with default settings."""
_COOPERATIVE: Final = "cooperative"
_NOTHING: Final = bytes(10)
"""A classic member's assignment of version 0, without topics and with empty user data."""


class Handover(NamedTuple):
    """The partition that stays away, and what is called when it is back."""

    topic: str
    partition: int
    on_return: Callable[[], None]


@dataclass
class _Move:
    on_done: Callable[[], None]
    members: frozenset[str]
    """Those at its start. It ends without them, so that the consumers of a later test are left alone."""
    handover: Handover | None = None
    returns_ms: int | None = None
    """When the partition of the handover is due back, once it has been taken."""
    withheld: dict[str, bytes] | None = None
    """Of a cooperative group, once its members have been told to give up everything: what they get afterwards."""
    revoking: dict[str, bool] = field(default_factory=dict)
    """The members of the consumer protocol that must still give up everything, and whether each has been told."""


class Moves:
    """Makes partitions move in a group's rebalances. Requests pass `handle` before the dispatcher. Thread-safe."""

    def __init__(self, broker: BrokerContext, serve: Serve, later: Later) -> None:
        self._broker, self._serve, self._later = broker, serve, later
        self._lock = threading.Lock()
        self._moves: dict[str, _Move] = {}
        self._moved: set[str] = set()
        """The groups that have had a move. The coordinator does not know what their members were told."""

    def start(
        self, group_id: str, on_done: Callable[[], None] = lambda: None, handover: Handover | None = None
    ) -> bool:
        """Begin a rebalance in which partitions move.

        Returns False unless this broker coordinates such a group of the classic or the consumer protocol, with members.
        """
        coordinator = self._broker.group_coordinator
        group = coordinator.owned.find(group_id)
        if not isinstance(group, ClassicGroup | ConsumerGroup) or not group.members:
            return False
        with group.lock:
            move = _Move(on_done, frozenset(group.members), handover)
        if isinstance(group, ConsumerGroup) and handover is None:
            move.revoking = dict.fromkeys(self._rotate_or_list(group), False)
            if not move.revoking:
                self._later(on_done, 2 * _HURRIED_HEARTBEAT_MS)
                return True
        with self._lock:
            self._moves[group_id] = move
            self._moved.add(group_id)
        coordinator.rebalance(group_id)
        return True

    def _rotate_or_list(self, group: ConsumerGroup) -> list[str]:
        """Give the members each other's targets, or else return those whose partitions must be taken away."""
        with group.lock:
            targets = {each: group.target(each) for each in group.members}
            rotated = _rotated(targets, {each: group.topics_of(each) for each in group.members})
            if rotated == targets or group.target_epoch != group.epoch:
                return [name for name, each in group.members.items() if each.classic is None]
            update = Update(group)
            update.make(SetEpoch(group.epoch + 1))
            for member_id, target in rotated.items():
                update.make(SetTarget(member_id, target))
            update.make(SetTargetEpoch(group.epoch))
            self._broker.group_coordinator.consumer.write(update, lambda _: None)
            return []

    def handle(self, request: Request) -> None:
        if not self._moved or not self._is_of_moved_group(request):
            self._serve(request)
        elif request.header.api_key == ApiKey.CONSUMER_GROUP_HEARTBEAT:
            serve_amended(request, self._serve, partial(self._amend, request.message))
        else:
            if (move := self._moves.get(request.message.group_id)) is not None and request.message.assignments:
                self._reassign(move, request.message)
            self._serve(request)

    def _is_of_moved_group(self, request: Request) -> bool:
        if request.header.api_key not in (ApiKey.SYNC_GROUP, ApiKey.CONSUMER_GROUP_HEARTBEAT):
            return False
        try:
            return request.message.group_id in self._moved
        except ProtocolError:
            return False

    def hurry(self, heartbeat: Any, response: Any) -> None:
        """Ask for the next heartbeat soon. librdkafka also takes that interval as the heartbeat's timeout."""
        response.heartbeat_interval_ms = min(response.heartbeat_interval_ms, _HURRIED_HEARTBEAT_MS)
        self._repeat_assignment(heartbeat, response)

    def _amend(self, heartbeat: Any, response: Any) -> None:
        if (move := self._moves.get(heartbeat.group_id)) is None:
            self._repeat_assignment(heartbeat, response)
        else:
            self.hurry(heartbeat, response)
            (self._revoke if move.handover is None else self._withhold)(move, heartbeat, response)

    def _repeat_assignment(self, heartbeat: Any, response: Any) -> None:
        """Put the member's current assignment into a heartbeat's response that has none.

        After a heartbeat has timed out, librdkafka does not ask for the assignment that it may have missed.
        """
        group = self._broker.group_coordinator.owned.find_as(heartbeat.group_id, ConsumerGroup)
        if group is not None and response.assignment is None and not response.error_code and response.member_epoch > 0:
            with group.lock:
                if heartbeat.member_id in group.members:
                    _assign(response, group.current(heartbeat.member_id).assigned)

    def _end(self, group_id: str, move: _Move) -> None:
        with self._lock:
            if self._moves.get(group_id) is move:
                del self._moves[group_id]
        if move.returns_ms is None:
            move.on_done()
        if move.handover is not None:
            move.handover.on_return()

    def _note_taken(self, move: _Move) -> None:
        """Note that the partition of a handover is away from now on.

        The move is done when its consumer has learnt that.
        """
        move.returns_ms = self._broker.clock.monotonic_ms() + _AWAY_MS
        self._later(move.on_done, 2 * _HURRIED_HEARTBEAT_MS)

    def _reassign(self, move: _Move, sync: Any) -> None:
        """Change what the leader of a classic group has assigned."""
        group = self._broker.group_coordinator.owned.find_as(sync.group_id, ClassicGroup)
        given = {each.member_id: bytes(each.assignment) for each in sync.assignments}
        topics = None if group is None else _subscriptions(group, given)
        if group is None or topics is None or move.members.isdisjoint(given) or move.returns_ms is not None:
            self._end(sync.group_id, move)
            return
        if move.withheld is None and _COOPERATIVE in (group.protocol_name or ""):
            move.withheld, changed = _rotated(given, topics), dict.fromkeys(given, _NOTHING)
            self._later(partial(self._call_back, sync.group_id, move, None), _REJOIN_MS)
        else:
            changed = _rotated(given, topics) if move.withheld is None else move.withheld
            if move.handover is None:
                self._end(sync.group_id, move)
            else:
                changed = {member_id: _without(each, move.handover) for member_id, each in changed.items()}
                self._note_taken(move)
                self._later(partial(self._call_back, sync.group_id, move, move.returns_ms), _AWAY_MS)
        if changed.keys() == given.keys():
            for each in sync.assignments:
                each.assignment = changed[each.member_id]

    def _call_back(self, group_id: str, move: _Move, returns_ms: int | None) -> None:
        """Rebalance unless the move has gone on. Only a member that has just lost partitions joins by itself."""
        if self._moves.get(group_id) is move and move.returns_ms == returns_ms:
            self._broker.group_coordinator.rebalance(group_id)

    def _withhold(self, move: _Move, heartbeat: Any, response: Any) -> None:
        """Tell the owner of a handover's partition that it has only its others, until the partition is due back."""
        assert move.handover is not None
        group = self._broker.group_coordinator.owned.find_as(heartbeat.group_id, ConsumerGroup)
        away = self._broker.metadata_cache.topic_id(move.handover.topic), move.handover.partition
        owners = {}
        if group is not None:
            with group.lock:
                assigned = {each: group.current(each).assigned for each in move.members & group.members.keys()}
            owners = {member_id: each for member_id, each in assigned.items() if away in each}
        if not owners:
            self._end(heartbeat.group_id, move)
        elif heartbeat.member_id in owners and not response.error_code:
            is_due = move.returns_ms is not None and self._broker.clock.monotonic_ms() >= move.returns_ms
            _assign(response, [each for each in owners[heartbeat.member_id] if is_due or each != away])
            if is_due:
                self._end(heartbeat.group_id, move)
            elif move.returns_ms is None:
                self._note_taken(move)

    def _revoke(self, move: _Move, heartbeat: Any, response: Any) -> None:
        """Tell a member that it has no partitions until it confirms that, and then what it really has."""
        group = self._broker.group_coordinator.owned.find_as(heartbeat.group_id, ConsumerGroup)
        member_id = heartbeat.member_id
        if group is None:
            self._end(heartbeat.group_id, move)
            return
        with group.lock:
            assigned = group.current(member_id).assigned if member_id in group.members else frozenset()
            is_told = move.revoking.pop(member_id, None)
            must_revoke = is_told is not None and not (is_told and heartbeat.topic_partitions == [])
            if must_revoke and not response.error_code and heartbeat.member_epoch > 0 and assigned:
                move.revoking[member_id] = True
                _assign(response, ())
            is_over = move.revoking.keys().isdisjoint(group.members)
        if is_over:
            self._end(heartbeat.group_id, move)


def _assign(response: Any, partitions: Iterable[tuple[bytes, int]]) -> None:
    """Put an assignment into the response to a heartbeat."""
    by_topic: dict[bytes, list[int]] = {}
    for topic_id, partition in sorted(partitions):
        by_topic.setdefault(topic_id, []).append(partition)
    listed = [TopicPartitions(topic_id=key, partitions=each) for key, each in by_topic.items()]
    response.assignment = Assignment(topic_partitions=listed)


def _without(assignment: bytes, handover: Handover) -> bytes:
    """A classic member's assignment without the partition of a handover."""
    if not assignment:
        return assignment
    content = ConsumerProtocolAssignment.decode_versioned(assignment)
    for each in content.assigned_partitions:
        if each.topic == handover.topic:
            each.partitions = [number for number in each.partitions if number != handover.partition]
    content.assigned_partitions = [each for each in content.assigned_partitions if each.partitions]
    return content.encode_versioned(payload_version(assignment))


def _subscriptions(group: ClassicGroup, assignments: Mapping[str, bytes]) -> dict[str, frozenset[str]] | None:
    """The topics of each member; None unless the group's members are plain consumers."""
    with group.lock:
        if not group.has_subscriptions or group.protocol_name is None or assignments.keys() != group.members.keys():
            return None
        try:
            for each in filter(None, assignments.values()):
                ConsumerProtocolAssignment.decode_versioned(each)
            return {
                name: frozenset(
                    ConsumerProtocolSubscription.decode_versioned(each.metadata(group.protocol_name)).topics
                )
                for name, each in group.members.items()
            }
        except ProtocolError:
            return None


def _rotated(assignments: Mapping[str, T], topics: Mapping[str, frozenset[str]]) -> dict[str, T]:
    """Give each member the assignment of the next one that has the same topics."""
    peers: dict[frozenset[str], list[str]] = {}
    for member_id in sorted(assignments):
        peers.setdefault(topics[member_id], []).append(member_id)
    return {
        member_id: assignments[ring[(index + 1) % len(ring)]]
        for ring in peers.values()
        for index, member_id in enumerate(ring)
    }
