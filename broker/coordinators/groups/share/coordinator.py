"""The coordinator of share groups (KIP-932): heartbeats, leaving, and members that fail.

A heartbeat enters the group, changes the subscription, makes a new target assignment where one is due, and gives the
member its part of it. All its records are one batch, and the answer waits for it.
"""

from __future__ import annotations

import hashlib
import logging
from functools import partial

from odradek.broker.coordinators.groups.assignment.assigner import Assigner, Job, Targets
from odradek.broker.coordinators.groups.assignment.assignors.spec import AssignorMember
from odradek.broker.coordinators.groups.assignment.epoch_group import Done, MemberTimers
from odradek.broker.coordinators.groups.assignment.metadata import ClusterTopics, TopicsView
from odradek.broker.coordinators.groups.assignment.model import CurrentAssignment
from odradek.broker.coordinators.groups.assignment.update import GroupUpdate
from odradek.broker.coordinators.groups.consumer.requests import HeartbeatCallback, HeartbeatResult
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager, GroupMeters
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.broker.coordinators.groups.share import assignor
from odradek.broker.coordinators.groups.share.admin import ShareGroupAdmin
from odradek.broker.coordinators.groups.share.assignor import assign_shared
from odradek.broker.coordinators.groups.share.changes import (
    SetCurrent,
    SetEpoch,
    SetMember,
    SetTarget,
    SetTargetEpoch,
    ShareUpdate,
)
from odradek.broker.coordinators.groups.share.directory import ShareDirectory
from odradek.broker.coordinators.groups.share.group import ShareGroup, ShareGroupState, ShareMember
from odradek.broker.coordinators.groups.share.ledger import Topics, only
from odradek.broker.coordinators.groups.share.requests import (
    JOIN_EPOCH,
    LEAVE_EPOCH,
    ShareGroupDescription,
    ShareHeartbeat,
    check,
)
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.groups.share.state_jobs import StateJobs
from odradek.broker.coordinators.groups.share.upkeep import Upkeep
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.groups.share.coordinator")

_METRICS = ("kafka.server", "group-coordinator-metrics")


class ShareGroupCoordinator:
    """Serves the share groups that this broker coordinates.

    Thread-safe: all work on a group is done under its lock. Errors that need no write are raised as ApiError.
    """

    def __init__(
        self,
        owned: GroupMetadataManager,
        writer: GroupWriter,
        topics: TopicsView,
        purgatory: Purgatory[DelayedOperation],
        scheduler: Scheduler,
        clock: Clock,
        meters: GroupMeters,
        services: ShareServices,
    ) -> None:
        self._directory = ShareDirectory(owned, writer)
        self._topics = topics
        self._timers = MemberTimers(purgatory)
        self._clock = clock
        self._meters = meters
        self._services = services
        self._assigner: Assigner[ShareGroup] = Assigner(
            scheduler,
            clock.monotonic_ms,
            lambda group_id: services.settings_of(group_id).pace,
            lambda group: prepare_assignment(group, topics(), clock.wall_ms()),
            ShareUpdate,
            self._write,
        )
        jobs = StateJobs(self._directory, scheduler, services)
        self._upkeep = Upkeep(jobs, topics, scheduler, services)
        self.admin = ShareGroupAdmin(self._directory, jobs, self._upkeep, topics, services)

    # --- life ---

    def on_loaded(self, group: ShareGroup) -> None:
        """Start a full session for each member of a loaded group, and finish what the last coordinator began."""
        with group.lock:
            self._watch_all(group)
            self._upkeep.request(group)

    def on_unloaded(self, group: ShareGroup) -> None:
        """Mark an unloaded group dead, and cancel its members' timers."""
        with group.lock:
            group.die()
            for member_id in group.members:
                self._timers.end(group, member_id)

    def check_topics(self, groups: list[ShareGroup]) -> None:
        """Delete the state that these groups have for deleted topics, in the background."""
        for group in groups:
            self._upkeep.request(group)

    # --- looking ---

    def register_gauges(self, metrics: Metrics) -> None:
        """The number of share groups, in all and by state."""
        metrics.gauge(*_METRICS, "group-count", lambda: len(self._directory.all()), protocol="share")
        for state in ShareGroupState:
            metrics.gauge(*_METRICS, "share-group-count", partial(self._count, state), state=state.value)

    def remove_gauges(self, metrics: Metrics) -> None:
        """Undo `register_gauges`."""
        metrics.remove(*_METRICS, "group-count", protocol="share")
        for state in ShareGroupState:
            metrics.remove(*_METRICS, "share-group-count", state=state.value)

    def _count(self, state: ShareGroupState) -> int:
        return sum(group.state is state for group in self._directory.all())

    def describe(self, group_id: str) -> ShareGroupDescription:
        """Describe a share group and its members. Raises ApiError if this broker has no such group."""
        group = self._directory.require(group_id)
        with group.lock:
            members = {member_id: (member, group.current(member_id)) for member_id, member in group.members.items()}
            return ShareGroupDescription(group.state_name, group.epoch, group.target_epoch, assignor.NAME, members)

    # --- heartbeats ---

    def heartbeat(self, request: ShareHeartbeat, callback: HeartbeatCallback) -> None:
        """Handle a ShareGroupHeartbeat.

        `callback` runs when what changed is stored, under the group's lock, and must not block.
        """
        check(request)
        group = self._directory.require(request.group_id, create=request.epoch == JOIN_EPOCH)
        with group.lock:
            if group.is_dead:
                raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            self._admit(group, request)
            update, before = ShareUpdate(group), (group.epoch, group.seen_layout)
            if request.epoch == LEAVE_EPOCH:
                self._remove(update, request.member_id, "left")
                result = HeartbeatResult(ErrorCode.NONE, request.member_id, LEAVE_EPOCH)
            else:
                result = self._advance(update, request)
            self._write(update, lambda error: callback(HeartbeatResult(error) if error else result))
            if before != (group.epoch, group.seen_layout):
                self._upkeep.request(group)

    def _admit(self, group: ShareGroup, request: ShareHeartbeat) -> None:
        """Raise ApiError for a heartbeat with a wrong epoch, from an unknown member, or for a full group.

        The epoch before the current one is accepted, because the member may have missed a response.
        """
        member_id, max_size = request.member_id, self._services.max_size
        if member_id in group.members:
            current = group.current(member_id)
            if request.epoch not in (JOIN_EPOCH, LEAVE_EPOCH, current.epoch, current.previous_epoch):
                raise ApiError(
                    ErrorCode.FENCED_MEMBER_EPOCH,
                    f"the member sent epoch {request.epoch}, but its current epoch is {current.epoch}: it must rejoin",
                )
        elif request.epoch != LEAVE_EPOCH and len(group.members) >= max_size:
            raise ApiError(
                ErrorCode.GROUP_MAX_SIZE_REACHED, f"the group has reached its maximum size of {max_size} members"
            )
        elif request.epoch != JOIN_EPOCH:
            raise ApiError(ErrorCode.UNKNOWN_MEMBER_ID, f"member {member_id} is not in group {group.group_id}")

    def _advance(self, update: ShareUpdate, request: ShareHeartbeat) -> HeartbeatResult:
        group, member_id, cluster = update.group, request.member_id, self._topics()
        if member_id not in group.members:
            logger.info("share group %s: member %s joined", group.group_id, member_id)
        before = group.members.get(member_id, ShareMember())
        after = request.updated(before)
        if after != before:
            update.make(SetMember(member_id, after))
        is_changed = after.topics != before.topics
        if refresh_epoch(update, cluster, is_subscription_changed=is_changed):
            self._meters.share_rebalances.mark()
        self._assigner.advance(update)
        had = group.current(member_id)
        has = reconcile(update, member_id)
        self._restart_session(group, member_id)
        is_told = request.topics is not None or request.epoch != had.epoch or has.assigned != had.assigned
        interval_ms = self._services.settings_of(group.group_id).heartbeat_interval_ms
        return HeartbeatResult(ErrorCode.NONE, member_id, has.epoch, interval_ms, has.assigned if is_told else None)

    def _remove(self, update: ShareUpdate, member_id: str, reason: str) -> None:
        group, cluster = update.group, self._topics()
        logger.info("share group %s: member %s %s", group.group_id, member_id, reason)
        update.make(SetCurrent(member_id, None))
        update.make(SetTarget(member_id, None))
        update.make(SetMember(member_id, None))
        self._timers.end(group, member_id)
        refresh_epoch(update, cluster, is_subscription_changed=True)
        self._meters.share_rebalances.mark()
        if not group.members:
            assign(update, cluster, self._clock.wall_ms())

    def _write(self, update: ShareUpdate, done: Done) -> None:
        def written(error: ErrorCode) -> None:
            if error:
                self._watch_all(update.group)  # a member that was to go may be back
            done(error)

        self._directory.write(update, written)

    # --- sessions ---

    def _restart_session(self, group: ShareGroup, member_id: str) -> None:
        timeout_ms = self._services.settings_of(group.group_id).session_timeout_ms
        self._timers.start_session(group, member_id, timeout_ms, self._on_session_over)

    def _on_session_over(self, group: ShareGroup, member_id: str) -> None:
        if member_id in group.members:
            update = ShareUpdate(group)
            self._remove(update, member_id, "missed its heartbeats")
            self._write(update, lambda _: None)
            self._upkeep.request(group)

    def _watch_all(self, group: ShareGroup) -> None:
        for member_id in group.members:
            if member_id not in group.sessions and not group.is_dead:
                self._restart_session(group, member_id)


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
