"""From subscriptions and initialized partitions to what each member has. All functions run under the group's lock."""

from __future__ import annotations

import hashlib
from functools import partial

from odradek.broker.coordinators.groups.assignment.assigner import Job, Targets
from odradek.broker.coordinators.groups.assignment.assignors.spec import AssignorMember
from odradek.broker.coordinators.groups.assignment.metadata import ClusterTopics
from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment
from odradek.broker.coordinators.groups.assignment.update import GroupUpdate
from odradek.broker.coordinators.groups.share.assignor import assign_shared
from odradek.broker.coordinators.groups.share.changes import (
    SetCurrent,
    SetEpoch,
    SetTarget,
    SetTargetEpoch,
    ShareUpdate,
)
from odradek.broker.coordinators.groups.share.group import ShareGroup, ShareMember
from odradek.broker.coordinators.groups.share.ledger import Topics, only


def refresh_epoch(update: ShareUpdate, cluster: ClusterTopics, *, is_subscription_changed: bool) -> bool:
    """Begin a new epoch if subscriptions, or the partitions that can be assigned, have changed; True if so."""
    group = update.group
    if not is_subscription_changed and group.seen_layout == cluster.layout_version:
        return False
    metadata_hash = _hash(_assignable(group, cluster))
    group.seen_layout = cluster.layout_version
    if not is_subscription_changed and metadata_hash == group.metadata_hash:
        return False
    update.make(SetEpoch(group.epoch + 1, metadata_hash))
    return True


def assign(update: ShareUpdate, cluster: ClusterTopics, now_ms: int) -> None:
    """Make the target assignment of the group's epoch if there is none yet."""
    if update.group.epoch > update.group.target_epoch:
        prepare_assignment(update.group, cluster, now_ms).run(update)


def prepare_assignment(group: ShareGroup, cluster: ClusterTopics, now_ms: int) -> Job[ShareGroup]:
    topics = _assignable(group, cluster)
    ids = {topic.name: topic_id for topic_id, topic in topics.items()}
    subscriptions = {member.topics for member in group.members.values()}
    ids_of = {names: frozenset(ids[name] for name in names if name in ids) for names in subscriptions}
    members = {
        member_id: AssignorMember(ids_of[member.topics], group.target(member_id))
        for member_id, member in group.members.items()
    }
    partitions, epoch = {topic_id: topic.partitions for topic_id, topic in topics.items()}, group.epoch

    def apply(update: GroupUpdate[ShareGroup], targets: Targets) -> None:
        for member_id, target in targets.items():
            if member_id in group.members and group.targets.get(member_id) != target:
                update.make(SetTarget(member_id, target))
        update.make(SetTargetEpoch(epoch, now_ms))

    return Job(partial(assign_shared, members, partitions), apply)


def reconcile(update: ShareUpdate, member_id: str) -> CurrentAssignment:
    """Give a member its target at once, since nobody has to give a partition up first; returns what it has then."""
    group = update.group
    before, target = group.current(member_id), group.target(member_id)
    if group.epoch > group.target_epoch:  # the target may be for an earlier subscription
        names, known = group.members.get(member_id, ShareMember()).topics, group.ledger.initialized
        target = frozenset(each for each in target if each.topic_id in known and known[each.topic_id].name in names)
    if before.epoch != group.target_epoch or before.assigned != target:
        update.make(SetCurrent(member_id, CurrentAssignment(group.target_epoch, before.epoch, assigned=target)))
    return group.current(member_id)


def _assignable(group: ShareGroup, cluster: ClusterTopics) -> Topics:
    return only(group.ledger.initialized, group.subscribed(cluster))


def _hash(topics: Topics) -> int:
    digest = hashlib.blake2b(digest_size=8)
    for topic_id in sorted(topics):
        digest.update(topic_id + str(sorted(topics[topic_id].partitions)).encode())
    return int.from_bytes(digest.digest(), "big", signed=True)
