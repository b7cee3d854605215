"""Rebalances in which partitions move, as when another consumer joins a group and leaves again.

Every member gives up its partitions in the orderly way of its protocol. Members with equal subscriptions then get each
other's. The coordinator never stores an assignment that the members would keep without partitions, so a group
recovers by itself if its broker is killed during a move.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, TypeVar

from odradek.broker.groups.classic.group import ClassicGroup
from odradek.broker.groups.consumer.changes import SetEpoch, SetTarget, SetTargetEpoch
from odradek.broker.groups.consumer.group import ConsumerGroup
from odradek.broker.groups.consumer.update import Update
from odradek.broker.requests.context import BrokerContext
from odradek.dev._faults.relay import Later, Serve, serve_amended
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.consumer_group_heartbeat import Assignment, TopicPartitions
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.server.request import Request

T = TypeVar("T")

HURRIED_HEARTBEAT_MS: Final = 200
"""For members of the consumer protocol, whose interval the broker sets."""
_REJOIN_MS: Final = 1_000
_COOPERATIVE: Final = "cooperative"
_NOTHING: Final = bytes(10)
"""A classic member's assignment of version 0, without topics and with empty user data."""


@dataclass
class _Move:
    on_done: Callable[[], None]
    members: frozenset[str]
    """Those at its start. It ends without them, so that the consumers of a later test are left alone."""
    withheld: dict[str, bytes] | None = None
    """Of a cooperative group, once its members have been told to give up everything: what they get afterwards."""
    revoking: dict[str, bool] = field(default_factory=dict)
    """The members of the consumer protocol that must still give up everything, and whether each has been told."""


class Moves:
    """`handle` stands before the dispatcher. Thread-safe."""

    def __init__(self, broker: BrokerContext, serve: Serve, later: Later) -> None:
        self._broker, self._serve, self._later = broker, serve, later
        self._lock = threading.Lock()
        self._moves: dict[str, _Move] = {}

    def start(self, group_id: str, on_done: Callable[[], None] = lambda: None) -> bool:
        """False unless this broker coordinates such a group of the classic or the consumer protocol, with members."""
        coordinator = self._broker.group_coordinator
        group = coordinator.owned.find(group_id)
        if not isinstance(group, ClassicGroup | ConsumerGroup) or not group.members:
            return False
        with group.lock:
            move = _Move(on_done, frozenset(group.members))
        if isinstance(group, ConsumerGroup) and not (members := self._rotate_or_list(group)):
            self._later(on_done, 2 * HURRIED_HEARTBEAT_MS)
            return True
        with self._lock:
            if isinstance(group, ConsumerGroup):
                move.revoking = dict.fromkeys(members, False)
            self._moves[group_id] = move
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
        key = request.header.api_key
        move = self._move_of(request) if self._moves else None
        if move is not None and key == ApiKey.SYNC_GROUP and request.message.assignments:
            self._reassign(move, request.message)
        if move is not None and key == ApiKey.CONSUMER_GROUP_HEARTBEAT:
            serve_amended(request, self._serve, partial(self._revoke, move, request.message))
        else:
            self._serve(request)

    def _move_of(self, request: Request) -> _Move | None:
        if request.header.api_key not in (ApiKey.SYNC_GROUP, ApiKey.CONSUMER_GROUP_HEARTBEAT):
            return None
        try:
            return self._moves.get(request.message.group_id)
        except ProtocolError:
            return None

    def _end(self, group_id: str, move: _Move) -> None:
        with self._lock:
            if self._moves.get(group_id) is move:
                del self._moves[group_id]
        move.on_done()

    def _reassign(self, move: _Move, sync: Any) -> None:
        """Change what the leader of a classic group has assigned."""
        group = self._broker.group_coordinator.owned.find_as(sync.group_id, ClassicGroup)
        given = {each.member_id: bytes(each.assignment) for each in sync.assignments}
        topics = None if group is None else _subscriptions(group, given)
        if group is None or topics is None or move.members.isdisjoint(given):
            self._end(sync.group_id, move)
            return
        if move.withheld is None and _COOPERATIVE in (group.protocol_name or ""):
            move.withheld, changed = _rotated(given, topics), dict.fromkeys(given, _NOTHING)
            self._later(partial(self._call_back, sync.group_id, move), _REJOIN_MS)
        else:
            changed = _rotated(given, topics) if move.withheld is None else move.withheld
            self._end(sync.group_id, move)
        if changed.keys() == given.keys():
            for each in sync.assignments:
                each.assignment = changed[each.member_id]

    def _call_back(self, group_id: str, move: _Move) -> None:
        """A member that has lost partitions joins again by itself, but one that had none does not."""
        if self._moves.get(group_id) is move:
            self._broker.group_coordinator.rebalance(group_id)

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
            if is_told is not None and not response.error_code and heartbeat.member_epoch > 0 and assigned:
                by_topic: dict[bytes, list[int]] = {}
                if is_told and heartbeat.topic_partitions == []:
                    for topic_id, partition in sorted(assigned):
                        by_topic.setdefault(topic_id, []).append(partition)
                else:
                    move.revoking[member_id] = True
                listed = [TopicPartitions(topic_id=key, partitions=each) for key, each in by_topic.items()]
                response.assignment = Assignment(topic_partitions=listed)
                response.heartbeat_interval_ms = min(response.heartbeat_interval_ms, HURRIED_HEARTBEAT_MS)
            is_over = move.revoking.keys().isdisjoint(group.members)
        if is_over:
            self._end(heartbeat.group_id, move)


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
    """Each member gets the assignment of the next one that has the same topics."""
    peers: dict[frozenset[str], list[str]] = {}
    for member_id in sorted(assignments):
        peers.setdefault(topics[member_id], []).append(member_id)
    return {
        member_id: assignments[ring[(index + 1) % len(ring)]]
        for ring in peers.values()
        for index, member_id in enumerate(ring)
    }
