"""Groups with members that change their protocol (KIP-848): up when the first consumer-protocol member comes, down when
the last one goes or a classic static member takes its place.

`group.consumer.migration.policy` says which way is allowed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping

from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.metadata import TopicsView, metadata_of
from odradek.broker.coordinators.groups.assignment.model import (
    ClassicProtocols,
    CurrentAssignment,
    MemberState,
    Subscription,
    TopicMetadata,
)
from odradek.broker.coordinators.groups.classic.group import CONSUMER_PROTOCOL_TYPE, ClassicGroup
from odradek.broker.coordinators.groups.classic.member import Member
from odradek.broker.coordinators.groups.classic.rebalance import Rebalancer
from odradek.broker.coordinators.groups.classic.states import Event, GroupState
from odradek.broker.coordinators.groups.classic.stored import decode_group_value, group_value
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.consumer.changes import (
    SetCurrent,
    SetEpoch,
    SetMember,
    SetTarget,
    SetTargetEpoch,
    SetTopics,
    Update,
)
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.coordinators.groups.consumer.embedded import (
    CustomAssignorError,
    decode_assignment,
    decode_subscription,
    encode_assignment,
)
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.writer import Entry, GroupWriter
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.coordinators.groups.consumer.migration")


class Migration:
    """Converts groups with members between the classic and the consumer protocol.

    All methods are called under the group's lock.
    """

    def __init__(
        self,
        owned: GroupMetadataManager,
        writer: GroupWriter,
        config: GroupConfig,
        consumer_config: ConsumerGroupConfig,
        rebalancer: Rebalancer,
        topics: TopicsView,
        clock: Clock,
    ) -> None:
        self._owned = owned
        self._writer = writer
        self._config = config
        self._consumer_config = consumer_config
        self._rebalancer = rebalancer
        self._topics = topics
        self._clock = clock

    # --- up ---

    def allows_upgrade(self, classic: ClassicGroup) -> bool:
        """Whether the policy, and the group's protocol type and size, allow an upgrade."""
        config = self._consumer_config
        if not config.current_migration_policy.allows_upgrade or classic.is_dead:
            return False
        return classic.protocol_type == CONSUMER_PROTOCOL_TYPE and classic.size <= config.max_size

    def upgrade(self, classic: ClassicGroup) -> Update | None:
        """Make a consumer group of a classic one with members; None if that may not or can not be.

        Members keep what they have, and go on with the classic protocol. Whoever waits for an answer is told to join
        again. The caller writes the update; if the log refuses it, the group is again as a load would find it.
        """
        if not self.allows_upgrade(classic):
            return None
        try:
            members = {member.member_id: self._converted(classic, member) for member in classic}
        except (ProtocolError, KeyError, IndexError):
            logger.warning(
                "cannot migrate group %s to the consumer protocol: a member's subscription cannot be parsed",
                classic.group_id,
            )
            return None
        except CustomAssignorError:
            logger.warning(
                "cannot migrate group %s to the consumer protocol: its assignor uses custom user data", classic.group_id
            )
            return None
        assignment = classic.current_assignment()
        restored = decode_group_value(classic.group_id, group_value(classic, assignment), self._clock, classic)
        is_stable = classic.is_in(GroupState.STABLE)
        self._dismiss(classic)
        group = ConsumerGroup(classic.group_id, successor_of=classic)
        self._owned.replace(classic, group)
        update = Update(group, on_undone=lambda: self._take_back(group, restored))
        generation = classic.generation_id
        for member_id, (subscription, assigned) in members.items():
            update.make(SetMember(member_id, subscription))
            update.make(SetTarget(member_id, assigned))
            update.make(SetCurrent(member_id, CurrentAssignment(generation, generation, MemberState.STABLE, assigned)))
        # Without its topics, the group begins a new epoch at once: an unfinished assignment must not stay.
        topics = metadata_of(self._topics(), group.subscribed_topics())
        if is_stable and _is_complete(group, topics):
            update.make(SetTopics(topics))
        update.make(SetEpoch(generation))
        update.make(SetTargetEpoch(generation))
        logger.info("group %s: migrating %d members to the consumer protocol", group.group_id, len(members))
        return update

    def _converted(self, classic: ClassicGroup, member: Member) -> tuple[Subscription, Partitions]:
        cluster = self._topics()
        protocol = classic.protocol_name
        metadata = member.protocols[0][1] if protocol is None else member.metadata(protocol)
        embedded = decode_subscription(metadata, cluster)
        subscription = Subscription(
            instance_id=member.group_instance_id,
            rack_id=embedded.rack_id,
            client_id=member.client_id,
            client_host=member.client_host,
            topics=embedded.topics,
            rebalance_timeout_ms=member.rebalance_timeout_ms,
            classic=ClassicProtocols(member.session_timeout_ms, member.protocols),
        )
        return subscription, decode_assignment(member.assignment, cluster)

    def _dismiss(self, classic: ClassicGroup) -> None:
        """End what the classic group waits for."""
        classic.is_replaced = True
        self._rebalancer.fire(classic, Event.DISMISSED)

    def _take_back(self, group: ConsumerGroup, classic: ClassicGroup) -> None:
        group.is_replaced = True
        group.die()
        self._owned.replace(group, classic)
        self._watch(classic)
        self._rebalancer.rebalance(classic, "the group could not change its protocol")

    # --- down ---

    def allows_downgrade(self, group: ConsumerGroup) -> bool:
        """Whether the policy allows a downgrade, and the group has only classic members and not too many."""
        members = group.members
        if not self._consumer_config.current_migration_policy.allows_downgrade or group.is_dead or not members:
            return False
        return all(member.classic is not None for member in members.values()) and len(members) <= self._config.max_size

    def downgrade(
        self,
        group: ConsumerGroup,
        end_timers: Callable[[ConsumerGroup, str], None],
        *,
        is_replaced: bool = False,
        generation_id: int | None = None,
    ) -> None:
        """Make a classic group of one whose members all speak the classic protocol, if that may be.

        The records of both are one batch; if the log refuses it, the group stays what it is, which serves such members
        too. The members rebalance at once, unless one was replaced and all have what they should (KIP-345: a static
        member that comes back disturbs nobody). The generation is the group's epoch unless one is given.
        """
        if not self.allows_downgrade(group):
            return
        members = group.members
        disturbs_nobody = (
            is_replaced
            and group.epoch == group.target_epoch
            and all(group.current(member_id).assigned == group.target(member_id) for member_id in members)
        )
        classic = self._classic(group)
        classic.generation_id = group.epoch if generation_id is None else generation_id
        assignment = classic.current_assignment()
        entries: list[Entry] = [(key, None) for key in group.record_keys()]
        value = group_value(classic, assignment)
        entries.append((keys.classic_group(classic.group_id), value))
        at_once: list[ErrorCode] = []
        self._writer.write_records(group.group_id, entries, at_once.append)
        if any(at_once):
            return
        group.is_replaced = True
        group.die()
        for member_id in members:
            end_timers(group, member_id)
        self._owned.replace(group, classic)
        logger.info("group %s: migrating %d members back to the classic protocol", group.group_id, len(members))
        self._watch(classic)
        if not disturbs_nobody:
            self._rebalancer.rebalance(classic, "the last member using the consumer protocol left")

    def _classic(self, group: ConsumerGroup) -> ClassicGroup:
        cluster = self._topics()
        classic = ClassicGroup(group.group_id, self._clock, successor_of=group)
        classic.take(Event.RESTORED)
        for member_id, member in group.members.items():
            assert member.classic is not None
            protocols = member.classic.protocols
            classic.add(
                Member(
                    member_id,
                    member.instance_id,
                    member.client_id,
                    member.client_host,
                    member.rebalance_timeout_ms,
                    member.classic.session_timeout_ms,
                    CONSUMER_PROTOCOL_TYPE,
                    protocols,
                    encode_assignment(group.target(member_id), cluster, protocols[0][1]),
                )
            )
        classic.protocol_name = classic.select_protocol()
        classic.subscribed_topics = classic.compute_subscribed_topics()
        return classic

    def _watch(self, classic: ClassicGroup) -> None:
        for member in classic:
            self._rebalancer.restart_session(classic, member)


def _is_complete(group: ConsumerGroup, topics: Mapping[str, TopicMetadata]) -> bool:
    """Whether the members' targets are exactly the partitions of the topics, each of them once."""
    wanted = [(topic.topic_id, number) for topic in topics.values() for number in range(topic.partitions)]
    return sorted(wanted) == sorted(partition for target in group.targets.values() for partition in target)
