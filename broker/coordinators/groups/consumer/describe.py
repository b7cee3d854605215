"""What ConsumerGroupDescribe shows of a group."""

from __future__ import annotations

from typing import NamedTuple

from odradek.broker.coordinators.groups.assignment.assignors.spec import Partitions
from odradek.broker.coordinators.groups.assignment.model import Subscription
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup


class ConsumerMemberDescription(NamedTuple):
    member_id: str
    subscription: Subscription
    epoch: int
    assigned: Partitions
    """With those that it has not given up yet."""
    target: Partitions
    all_topics: frozenset[str]
    """Names of the subscription, those that its regular expression matches included."""


class ConsumerGroupDescription(NamedTuple):
    state: str
    epoch: int
    target_epoch: int
    assignor: str
    members: tuple[ConsumerMemberDescription, ...]


def describe(group: ConsumerGroup, default_assignor: str) -> ConsumerGroupDescription:
    """Describe a consumer group and its members. Called under the group's lock."""
    members = []
    for member_id, subscription in group.members.items():
        current = group.current(member_id)
        members.append(
            ConsumerMemberDescription(
                member_id,
                subscription,
                current.epoch,
                current.held,
                group.target(member_id),
                group.topics_of(member_id),
            )
        )
    return ConsumerGroupDescription(
        group.state.value, group.epoch, group.target_epoch, group.preferred_assignor(default_assignor), tuple(members)
    )
