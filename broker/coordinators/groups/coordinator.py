"""The group coordinator: its life, and which coordinator a request goes to.

A request of the classic protocol goes to `consumer/classic_members` where its group is one of the consumer protocol.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from odradek.broker.coordinators.coordinator_log import CoordinatorLog
from odradek.broker.coordinators.groups import loader
from odradek.broker.coordinators.groups.admin import GroupAdmin
from odradek.broker.coordinators.groups.assignment.metadata import NoTopics, TopicsView
from odradek.broker.coordinators.groups.classic.coordinator import ClassicGroupCoordinator
from odradek.broker.coordinators.groups.classic.joining import Joining
from odradek.broker.coordinators.groups.classic.rebalance import Rebalancer
from odradek.broker.coordinators.groups.classic.requests import (
    HeartbeatRequest,
    JoinCallback,
    JoinRequest,
    JoinResult,
    LeaveResult,
    LeavingMember,
    SyncCallback,
    SyncRequest,
    SyncResult,
)
from odradek.broker.coordinators.groups.classic.states import GroupState
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.consumer import requests as consumer_requests
from odradek.broker.coordinators.groups.consumer.classic_members import ClassicMembers
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.coordinators.groups.consumer.coordinator import ConsumerGroupCoordinator
from odradek.broker.coordinators.groups.consumer.describe import ConsumerGroupDescription
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.consumer.migration import Migration
from odradek.broker.coordinators.groups.departures import Departures
from odradek.broker.coordinators.groups.group import GroupBase, GroupKeeper, GroupType, OffsetsGroupKeeper
from odradek.broker.coordinators.groups.lanes import Lanes
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager, GroupMeters
from odradek.broker.coordinators.groups.offsets.commits import IsLater, OffsetCommits
from odradek.broker.coordinators.groups.offsets.removal import OffsetRemoval
from odradek.broker.coordinators.groups.offsets.service import OffsetService
from odradek.broker.coordinators.groups.offsets.topic_ids import TopicIds, TopicRegistry
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.broker.coordinators.groups.share.coordinator import ShareGroupCoordinator
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.ownership import RELOAD_MS
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.platform.chance import Chance, random_uuid
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.scheduler import Scheduler
from odradek.timer.timer import Timer

_METRICS = ("kafka.coordinator.group", "GroupMetadataManager")


class Surroundings(NamedTuple):
    """What the coordinator runs in.

    Loads, unloads, removals and the ends of transactions run on `scheduler`, in order for each partition. Sessions of
    both protocols wait in `heartbeats`.
    """

    clock: Clock
    chance: Chance
    scheduler: Scheduler
    rebalances: Purgatory[DelayedOperation]
    heartbeats: Purgatory[DelayedOperation]
    metrics: Metrics


class GroupCoordinator:
    """The coordinator of the groups whose partitions this broker leads. Thread-safe."""

    def __init__(
        self,
        log: CoordinatorLog,
        partitions: int,
        surroundings: Surroundings,
        config: GroupConfig,
        consumer_config: ConsumerGroupConfig | None = None,
        topics: TopicsView = NoTopics,
        new_id: Callable[[], str] | None = None,
        share_services: ShareServices | None = None,
        topic_registry: TopicRegistry | None = None,
        is_blocked: Callable[[int], bool] = lambda partition: False,
        is_free: Callable[[TracedLock], bool] = lambda lock: True,
        on_load: Callable[[int], None] = lambda partition: None,
    ) -> None:
        """Create the coordinator and its parts.

        `new_id` makes the unique part of members' ids; a random uuid unless it is given. Without `share_services` there
        is no `share`, and share groups in the log are only listed. Loaded offsets are checked against `topic_registry`,
        which the coordinator shuts down.
        """
        clock, chance, self._scheduler, self._rebalances, self._heartbeats, self._metrics = surroundings
        new_id = new_id or (lambda: str(random_uuid(chance)))
        self.config = config
        self._on_load = on_load
        self._lanes = Lanes(self._scheduler)
        self._expiring: set[int] = set()
        """The partitions whose lane has a round of the expiry. Lock-free: one task adds, and each round discards."""
        self._is_blocked = is_blocked
        """Whether the log directory of a partition does not respond."""
        consumer_config = consumer_config or ConsumerGroupConfig()
        meters = GroupMeters(self._metrics)
        writer = GroupWriter(log, partitions, clock, config, consumer_config.has_kafka4)
        self.owned = GroupMetadataManager(
            log, partitions, clock, config, writer, meters, lambda batches: loader.load(batches, clock)
        )
        self._commits = OffsetCommits(self.owned, writer, config, meters)
        self._topic_ids = TopicIds(topics, topic_registry)
        self.removal = OffsetRemoval(
            self.owned, writer, clock, config, meters, self._topic_ids, consumer_config.has_kafka4
        )
        rebalancer = Rebalancer(writer, config, self._rebalances, self._heartbeats, meters)
        migration = Migration(self.owned, writer, config, consumer_config, rebalancer, topics, clock)
        joining = Joining(self.owned, writer, config, rebalancer, new_id)
        self._classic = ClassicGroupCoordinator(self.owned, writer, config, rebalancer, joining)
        self.consumer = ConsumerGroupCoordinator(
            self.owned,
            writer,
            consumer_config,
            topics,
            self._heartbeats,
            clock,
            migration,
            lambda: to_text(new_uuid(chance)),
            self._scheduler,
        )
        self._classic_members = ClassicMembers(self.consumer, new_id)
        self._offsets_keepers: dict[GroupType, OffsetsGroupKeeper[Any]] = {
            GroupType.CLASSIC: self._classic,
            GroupType.CONSUMER: self.consumer,
        }
        self._keepers: dict[GroupType, GroupKeeper[Any]] = {**self._offsets_keepers}
        self._share: ShareGroupCoordinator | None = None
        if share_services is not None:
            self._share = self._keepers[GroupType.SHARE] = ShareGroupCoordinator(
                self.owned, writer, topics, self._heartbeats, self._scheduler, clock, meters, share_services
            )
        self.offsets = self._new_offset_service(consumer_config)
        self.admin = self._new_admin(is_free)
        self.departures = self._new_departures(rebalancer, clock)

    def _new_departures(self, rebalancer: Rebalancer, clock: Clock) -> Departures | None:
        if not (grace_ms := self.config.disconnect_grace_ms):
            return None
        return Departures(self.owned, rebalancer, self.consumer, clock, self._heartbeats.timer, grace_ms)

    def _new_offset_service(self, consumer_config: ConsumerGroupConfig) -> OffsetService:
        return OffsetService(
            self.owned,
            self._commits,
            self.removal,
            self._note_commit,
            lambda: consumer_config.is_served,
            consumer_config.has_kafka4,
        )

    def _new_admin(self, is_free: Callable[[TracedLock], bool]) -> GroupAdmin:
        return GroupAdmin(
            self.owned,
            self.removal,
            lambda group: self._is_blocked(self.partition_for(group.group_id)) or not is_free(group.lock),
        )

    @property
    def timer(self) -> Timer:
        """The timer for short tasks that must not wait behind loads, which can take all of the scheduler's threads."""
        return self._rebalances.timer

    # --- life ---

    @property
    def purgatories(self) -> tuple[Purgatory[DelayedOperation], ...]:
        """Where joins, and members' next signs of life, are waited for."""
        return self._rebalances, self._heartbeats

    def startup(self) -> None:
        """Begin to answer, and to expire offsets."""
        self._scheduler.startup()
        interval = self.config.retention_check_interval_ms
        self._scheduler.schedule("delete-expired-group-metadata", self._expire, interval, interval)
        owned = self.owned
        gauge = self._metrics.gauge
        gauge(*_METRICS, "NumOffsets", lambda: sum(len(group.offsets) for group in owned.groups_with_offsets()))
        gauge(*_METRICS, "NumGroups", lambda: len(owned.all_groups()))
        for state in GroupState:
            gauge(*_METRICS, f"NumGroups{state.value}", partial(self._count, state))
        if self._share is not None:
            self._share.register_gauges(self._metrics)
        owned.is_active = True

    def shutdown(self) -> None:
        """Stop answering; what is stored is the next coordinator's."""
        self.owned.is_active = False
        self._scheduler.shutdown()
        self._topic_ids.shutdown()
        self._heartbeats.shutdown()
        self._rebalances.shutdown()
        for name in ("NumOffsets", "NumGroups", *(f"NumGroups{state.value}" for state in GroupState)):
            self._metrics.remove(*_METRICS, name)
        if self._share is not None:
            self._share.remove_gauges(self._metrics)

    def _count(self, state: GroupState) -> int:
        groups = self.owned.all_groups()
        return sum(group.type is GroupType.CLASSIC and group.state_name == state.value for group in groups)

    # --- partitions come and go ---

    def partition_for(self, group_id: str) -> int:
        """The partition of `__consumer_offsets` whose leader coordinates the group."""
        return self.owned.partition_of(group_id)

    def on_election(self, partition: int, leader_epoch: int) -> None:
        """This broker leads a partition of `__consumer_offsets`: load it in the background."""
        self._lanes.submit(partition, partial(self._load, partition, leader_epoch))

    def on_resignation(self, partition: int, leader_epoch: int | None) -> None:
        """This broker leads it no longer (None: the replica is deleted): forget its groups."""
        self._lanes.submit(partition, partial(self._unload, partition, leader_epoch))

    def on_markers(
        self, producer_id: int, markers: Mapping[int, IsLater], commit: bool, on_done: Callable[[], None]
    ) -> None:
        """Commit or drop a producer's pending offsets in the background, after its transaction markers were written.

        For each partition, `markers` tells whether the batch at an offset came after the marker, so the call may be
        late.
        """

        def complete(partition: int, done: Callable[[None], None]) -> None:
            try:
                self._commits.on_marker(producer_id, {partition}, commit, markers[partition])
            finally:
                done(None)

        def start(partition: int, done: Callable[[None], None]) -> None:
            self._lanes.submit(partition, partial(complete, partition, done))

        gather(markers, start, lambda _: on_done())

    def on_partitions_deleted(self, partitions: Iterable[TopicPartition]) -> None:
        """Remove the offsets of deleted partitions from every group, in the background."""
        gone = frozenset(partitions)

        def run(partition: int) -> None:
            groups = self.owned.groups_in(partition)
            self.removal.remove_deleted(gone, (each for each in paced(groups) if isinstance(each, GroupBase)))
            if self._share is not None:
                self._share.check_topics([each for each in groups if isinstance(each, ShareGroup)])

        for partition in range(self.owned.partitions):
            self._lanes.submit(partition, partial(run, partition))

    def _expire(self) -> None:
        """Queue a round of offset expiry for each partition that has none queued.

        A held directory would refuse the tombstones, so its groups wait for the next round.
        """

        def run(partition: int) -> None:
            self._expiring.discard(partition)
            groups = [each for each in self.owned.groups_in(partition) if isinstance(each, GroupBase)]
            if groups and not self._is_blocked(partition):
                self.removal.expire_in(groups)

        for partition in range(self.owned.partitions):
            if partition not in self._expiring:
                self._expiring.add(partition)
                self._lanes.submit(partition, partial(run, partition))

    def _load(self, partition: int, leader_epoch: int, waited_ms: int = 0) -> None:
        if waited_ms and not self.owned.has_failed_at(partition, leader_epoch):
            return
        groups = self.owned.load(
            partition, leader_epoch, lambda loaded: self._topic_ids.review(loaded, partition, leader_epoch)
        )
        if self.owned.has_failed_at(partition, leader_epoch):
            delay_ms = RELOAD_MS.following(waited_ms)
            again = partial(self._load, partition, leader_epoch, delay_ms)
            self._scheduler.schedule_once("retry-group-load", partial(self._lanes.submit, partition, again), delay_ms)
        self._commits.on_loaded(group for group in groups if isinstance(group, GroupBase))
        for group in groups:
            if group.type in self._keepers:
                self._keepers[group.type].on_loaded(group)
        self.removal.remove_stale(group for group in paced(groups) if isinstance(group, GroupBase))
        self.on_load(partition)

    def on_load(self, partition: int) -> None:
        """Tell the listener that a load of the partition has ended, whatever its outcome."""
        self._on_load(partition)

    def _unload(self, partition: int, leader_epoch: int | None) -> None:
        groups = self.owned.unload(partition, leader_epoch)
        self._commits.on_unloaded(group for group in groups if isinstance(group, GroupBase))
        for group in groups:
            if group.type in self._keepers:
                self._keepers[group.type].on_unloaded(group)
            if isinstance(group, GroupBase):
                for member_id in group.presences.copy():
                    group.forget_presence(member_id)

    def _note_commit(self, group: GroupBase, member_id: str) -> None:
        self._offsets_keepers[group.type].on_commit(group, member_id)

    def delete_groups(self, group_ids: Iterable[str], on_done: Callable[[dict[str, ApiError | None]], None]) -> None:
        """DeleteGroups. `on_done` runs on any thread, once the state of the share groups among them is deleted."""

        def delete(group_id: str, done: Callable[[ApiError | None], None]) -> None:
            if self.owned.find_as(group_id, ShareGroup) is not None:
                self.share.admin.delete_group(group_id, done)
            else:
                error = self.admin.delete_groups([group_id])[group_id]
                done(ApiError(error) if error else None)

        gather(group_ids, delete, on_done)

    @property
    def share(self) -> ShareGroupCoordinator:
        """The coordinator of share groups. Raises ApiError if there is none."""
        if self._share is None:
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "this coordinator does not serve share groups")
        return self._share

    # --- the consumer protocol ---

    @property
    def serves_consumer_protocol(self) -> bool:
        """Whether groups of KIP-848 are served."""
        return self.consumer.config.is_served

    def consumer_group_heartbeat(
        self, request: consumer_requests.HeartbeatRequest, callback: consumer_requests.HeartbeatCallback
    ) -> None:
        """ConsumerGroupHeartbeat. Raises ApiError for what is answered at once."""
        consumer_requests.check(request, self.consumer.config.assignors)
        self.owned.require_status(request.group_id)
        self.consumer.heartbeat(request, callback)

    def describe_consumer_group(self, group_id: str) -> ConsumerGroupDescription:
        """ConsumerGroupDescribe of one group. Raises ApiError."""
        self.owned.require_status(group_id)
        return self.consumer.describe(group_id)

    # --- the classic protocol ---

    def join_group(self, request: JoinRequest, callback: JoinCallback) -> None:
        """Enter the group; the answer comes when the join phase ends, or at once where nothing changes."""
        error = self.owned.status_error(request.group_id)
        if error is ErrorCode.NONE and not self.config.allows_session_timeout(request.session_timeout_ms):
            error = ErrorCode.INVALID_SESSION_TIMEOUT
        if error is not ErrorCode.NONE:
            callback(JoinResult(error, request.member_id))
            return
        if self.owned.find_as(request.group_id, ShareGroup) is not None:
            callback(JoinResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
            return
        consumer = self.owned.find_as(request.group_id, ConsumerGroup)
        if consumer is None or not self._classic_members.join_group(consumer, request, callback):
            self._classic.join_group(request, callback)

    def sync_group(self, request: SyncRequest, callback: SyncCallback) -> None:
        """Ask for (and as leader bring) the assignment."""
        error = self.owned.status_error(request.group_id)
        if error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            # The client must join again: whether its generation still stands is not known yet.
            error = ErrorCode.REBALANCE_IN_PROGRESS
        if error is not ErrorCode.NONE:
            callback(SyncResult(error))
            return
        consumer = self.owned.find_as(request.group_id, ConsumerGroup)
        if consumer is not None:
            callback(self._classic_members.sync_group(consumer, request))
        else:
            self._classic.sync_group(request, callback)

    def heartbeat(self, request: HeartbeatRequest) -> ErrorCode:
        """Handle a Heartbeat of the classic protocol. The result tells whether the member must join again."""
        error = self.owned.status_error(request.group_id)
        if error is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            return ErrorCode.NONE  # nothing is known against it, and all sessions start afresh after the load
        if error is not ErrorCode.NONE:
            return error
        consumer = self.owned.find_as(request.group_id, ConsumerGroup)
        if consumer is not None:
            return self._classic_members.heartbeat(consumer, request)
        return self._classic.heartbeat(request)

    def rebalance(self, group_id: str) -> bool:
        """Make the members of a classic group join again. False for any other group. No request leads here."""
        return self._classic.rebalance(group_id)

    def leave_group(self, group_id: str, members: list[LeavingMember]) -> LeaveResult:
        """Take members out; a batch starts one rebalance."""
        error = self.owned.status_error(group_id)
        if error is not ErrorCode.NONE:
            return LeaveResult(error)
        consumer = self.owned.find_as(group_id, ConsumerGroup)
        if consumer is not None:
            return self._classic_members.leave_group(consumer, members)
        return self._classic.leave_group(group_id, members)
