"""A rebalance does not wait for a consumer that has closed its connection, and has been silent for a grace since.

A member is checked when its grace ends, and again when its group may have begun to wait for it.

| group | It waits for the member if |
|---|---|
| classic | it rebalances, or the member has not asked for the assignment of this generation |
| consumer | another member has joined since the close |

Only a join, sync or heartbeat creates a `Presence`, so a member that was merely loaded keeps its whole session.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from functools import partial
from typing import TypeGuard

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.classic.rebalance import Rebalancer
from odradek.broker.coordinators.groups.classic.states import GroupState
from odradek.broker.coordinators.groups.consumer.coordinator import ConsumerGroupCoordinator
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group, GroupBase
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.presence import Presence, Sign
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.timer.clock import Clock
from odradek.timer.timer import Timer

logger = logging.getLogger("broker.coordinators.groups.departures")


@dataclass(frozen=True)
class Departures:
    """Removes members that a rebalance waits for, once their connections have been closed for the grace period.

    Thread-safe. It exists only if `odradek.group.disconnect.grace.ms` is set.
    """

    owned: GroupMetadataManager
    rebalancer: Rebalancer
    consumer: ConsumerGroupCoordinator
    clock: Clock
    timer: Timer
    grace_ms: int

    def note(self, sign: Sign, connection: ConnectionInfo, group_id: str, member_id: str) -> None:
        """Record an authorized request as a sign of life of the member that it names, even if it is then refused.

        Lock-free: each access to the group is atomic, and `_check` forgets a member that has left meanwhile.
        """
        group = self._find(group_id)
        if not _has_dynamic_member(group, member_id):
            return
        if (presence := group.presences.get(member_id)) is None:
            if sign is Sign.OTHER:
                return
            presence = Presence(self.clock, self.timer, self.grace_ms, partial(self._check, group_id, member_id))
            presence = group.presences.setdefault(member_id, presence)
        interval_ms = None
        if isinstance(group, ConsumerGroup) and (member := group.members.get(member_id)) and member.classic is None:
            interval_ms = self.consumer.overrides.heartbeat_interval_ms(group_id)
        presence.note(sign, connection, interval_ms)

    def _find(self, group_id: str) -> Group | None:
        return self.owned.served(self.owned.partition_of(group_id), group_id)

    def _check(self, group_id: str, member_id: str) -> None:
        group = self._find(group_id)
        if not isinstance(group, GroupBase):
            return
        with group.lock:
            if (presence := group.presences.get(member_id)) is None:
                return
            if group.is_dead or presence.left_ms() != 0:
                presence.review()  # a group that has just changed its protocol has a successor
            elif _has_dynamic_member(group, member_id):
                self._remove_if_awaited(group, member_id, presence)
            else:
                group.forget_presence(member_id)

    def _remove_if_awaited(self, group: ClassicGroup | ConsumerGroup, member_id: str, presence: Presence) -> None:
        reason = (
            f"is removed: it closed its connection, and has been silent for {presence.grace_ms} ms "
            "(odradek.group.disconnect.grace.ms)"
        )
        if isinstance(group, ConsumerGroup):
            if presence.has_successor:
                self.consumer.remove(group, [member_id], reason, lambda _: None)
            return
        is_rebalancing = group.is_in(GroupState.PREPARING_REBALANCE, GroupState.COMPLETING_REBALANCE)
        if group.has_subscriptions and (is_rebalancing or member_id in group.pending_sync):
            logger.info("group %s: member %s %s", group.group_id, member_id, reason)
            if member_id in group.pending_members:
                self.rebalancer.remove_pending(group, member_id)
            else:
                self.rebalancer.remove_member(group, group.members[member_id], f"member {member_id} has disconnected")


def _has_dynamic_member(group: Group | None, member_id: str) -> TypeGuard[ClassicGroup | ConsumerGroup]:
    """Whether the group has this member, and the member is not static.

    An id that was only handed out counts, because a rebalance waits for it too.
    """
    if isinstance(group, ClassicGroup):
        member = group.members.get(member_id)
        return member_id in group.pending_members if member is None else not member.is_static
    subscription = group.members.get(member_id) if isinstance(group, ConsumerGroup) else None
    return subscription is not None and subscription.instance_id is None
