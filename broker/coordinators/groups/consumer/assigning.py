"""From subscriptions and topics to a target assignment. All functions work on an update, under the group's lock."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import partial

from odradek.broker.coordinators.groups.assignment.assigner import Job, Targets
from odradek.broker.coordinators.groups.assignment.assignors.spec import NO_PARTITIONS, Assignor, AssignorMember
from odradek.broker.coordinators.groups.assignment.metadata import ClusterTopics, metadata_of
from odradek.broker.coordinators.groups.assignment.model import ResolvedRegex
from odradek.broker.coordinators.groups.assignment.update import GroupUpdate
from odradek.broker.coordinators.groups.consumer import regex
from odradek.broker.coordinators.groups.consumer.changes import (
    SetEpoch,
    SetRegex,
    SetTarget,
    SetTargetEpoch,
    SetTopics,
    Update,
)
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup

logger = logging.getLogger("broker.coordinators.groups.consumer.assigning")

_FIRST_EPOCH = 1
"""The epoch of a new group in which nobody subscribes to anything. A member's epoch 0 means that it joins."""

MayDescribe = Callable[[str], bool]
"""Whether who sends a heartbeat may know of the topic."""


def resolve_regexes(
    update: Update, cluster: ClusterTopics, now_ms: int, may_describe: MayDescribe | None = None
) -> None:
    """Match expressions that are new, or all if the topics are not those they were matched with; forget unused ones.

    As in Kafka, topics that the member may not describe whose heartbeat this is are left out, and the result is the
    group's. None for `may_describe`: nobody is there to be asked for, so nothing is matched.

    Raises ApiError(INVALID_REGULAR_EXPRESSION).
    """
    group = update.group
    is_stale = group.seen_layout != cluster.layout_version
    for expression in group.regexes_in_use if may_describe is not None else ():
        known = group.regexes.get(expression)
        if known is not None and not is_stale:
            continue
        topics = frozenset(filter(may_describe, regex.matching(expression, cluster.topics)))
        if known is None or known.topics != topics:
            update.make(SetRegex(expression, ResolvedRegex(topics, cluster.layout_version, now_ms)))
    for expression in [each for each in group.regexes if not group.uses_regex(each)]:
        update.make(SetRegex(expression, None))


def refresh_epoch(
    update: Update,
    cluster: ClusterTopics,
    now_ms: int,
    *,
    is_subscription_changed: bool,
    may_describe: MayDescribe | None = None,
) -> None:
    """Begin a new epoch if subscriptions have changed, or the subscribed topics have; `may_describe` as above."""
    group = update.group
    if not is_subscription_changed and group.epoch and group.seen_layout == cluster.layout_version:
        return
    matched = dict(group.regexes)
    resolve_regexes(update, cluster, now_ms, may_describe)
    # The group's topics may be the same although a member's are not.
    is_subscription_changed |= matched != group.regexes
    topics = metadata_of(cluster, group.subscribed_topics())
    is_metadata_changed = topics != group.topics
    if is_metadata_changed:
        update.make(SetTopics(topics))
    if may_describe is not None or not group.regexes_in_use:
        group.seen_layout = cluster.layout_version
    epoch = max(group.epoch, _FIRST_EPOCH) + (is_subscription_changed or is_metadata_changed)
    if epoch != group.epoch:
        update.make(SetEpoch(epoch))
        logger.info("group %s: epoch increased to %d", group.group_id, group.epoch)


def prepare_assignment(assignors: Mapping[str, Assignor], group: ConsumerGroup) -> Job[ConsumerGroup]:
    name = group.preferred_assignor(next(iter(assignors)))
    # A name that a coordinator with other settings has accepted may not be known here.
    assignor = assignors.get(name) or next(iter(assignors.values()))
    alike = {(member.topics, member.regex): member_id for member_id, member in group.members.items()}
    ids = {subscription: group.topic_ids_of(member_id) for subscription, member_id in alike.items()}
    members = {
        member_id: AssignorMember(ids[each.topics, each.regex], group.target(member_id), each.instance_id, each.rack_id)
        for member_id, each in group.members.items()
    }
    counts, epoch = {topic.topic_id: topic.partitions for topic in group.topics.values()}, group.epoch

    def apply(update: GroupUpdate[ConsumerGroup], targets: Targets) -> None:
        # A static member may have come back under another id, which begins no epoch.
        by_instance = {members[each].instance_id: targets[each] for each in targets.keys() - group.members.keys()}
        by_instance.pop(None, None)
        for member_id, member in group.members.items():
            target = targets.get(member_id, by_instance.get(member.instance_id, NO_PARTITIONS))
            if group.targets.get(member_id) != target:
                update.make(SetTarget(member_id, target))
        update.make(SetTargetEpoch(epoch))

    return Job(partial(assignor, members, counts), apply)
