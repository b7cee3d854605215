"""LeaderAndIsr and StopReplica: the controller tells this broker which partitions it leads, follows or drops.

A request is applied under the replica state change lock, one log directory after the other, each by its own thread. The
response does not wait for one that hangs: its partitions report no error unless it has failed, and serve nobody
until it has caught up.

Order within a directory: sort the partitions by what must be done, all leaders, then all followers, then fetchers,
then the coordinators' hooks. An error of one partition, whatever its kind, is that partition's result and does not
affect the others.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple, Protocol

from odradek.broker.cluster.metadata_cache import NO_LEADER
from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.health import only_copies
from odradek.broker.replication.health.reports import add_reports, reports_of
from odradek.broker.replication.leader.isr_changes import release_eligible
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import OFFLINE, OfflineSlot
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.state import GUARDED, UNGUARDED, OnlyCopy, may_lead
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller.elections.eligibility import is_restore_between
from odradek.controller.elections.quorum import default_min_isr, settled_machines
from odradek.log.directory.log_dir import Lane
from odradek.log.errors import StorageError
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode, error_of
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionError,
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrResponse,
    LeaderAndIsrTopicError,
)
from odradek.network.protocol.messages.stop_replica import (
    StopReplicaPartitionError,
    StopReplicaRequest,
    StopReplicaResponse,
)
from odradek.network.protocol.replica_tags import Guidance, History, Reports, carried, is_tagged, tags_of
from odradek.network.protocol.uuids import ZERO_UUID

if TYPE_CHECKING:
    from odradek.broker.replication.follower.fetcher_manager import FetcherManager

logger = logging.getLogger("broker.replication.become_leader_or_follower")

EPOCH_DURING_DELETE = -2
NO_EPOCH = -1

LeadershipChange = Callable[[list[Partition], list[Partition]], None]
"""Called with the new leaders and the new followers, under the state change lock."""


class _Change(NamedTuple):
    partition: Partition
    state: LeaderAndIsrPartitionState
    topic_id: bytes


_Told = tuple[bytes, TopicPartition, LeaderAndIsrPartitionState]


@dataclass(slots=True)
class _Part:
    """What a LeaderAndIsr request has for one log directory, and what came of it."""

    states: list[_Told]
    takes_reports: bool
    reports: Reports
    errors: dict[tuple[bytes, TopicPartition], ErrorCode] = field(default_factory=dict)
    asked: list[Partition] = field(default_factory=list)
    """Those that the controller takes a report of."""
    leaders: list[Partition] = field(default_factory=list)
    missing: list[TopicPartition] = field(default_factory=list)
    """Those whose only copy has just been found missing."""
    given_up: list[TopicPartition] = field(default_factory=list)
    """The only replicas that go on without the records that they have lost."""
    needs_checkpoint: bool = False


class ControllersRequest(Protocol):
    """A request from the controller: LeaderAndIsr, StopReplica or UpdateMetadata."""

    controller_id: int
    controller_epoch: int


def is_of_older_controller(request: ControllersRequest, known_epoch: int) -> bool:
    """Whether a controller sent it that has been followed by another: STALE_CONTROLLER_EPOCH.

    Asked under the state change lock; whoever goes on takes the request's epoch over before it lets go of the lock.
    """
    if request.controller_epoch >= known_epoch:
        return False
    logger.warning(
        "ignoring %s from controller %d: its epoch %d is older than %d",
        type(request).__name__.removesuffix("Request"), request.controller_id, request.controller_epoch, known_epoch,
    )  # fmt: skip
    return True


class RoleChanges:
    """Applies the controller's decisions to the slots of a `ReplicaManager`."""

    def __init__(self, manager: ReplicaManager) -> None:
        self._manager = manager
        self._stopped: dict[TopicPartition, int] = {}
        """The leader epoch in which a replica was stopped, until the next LeaderAndIsr names it. Lock-free: each
        partition's changes are applied in order."""

    # ------------------------------------------------------------------ LeaderAndIsr

    def become_leader_or_follower(
        self, request: LeaderAndIsrRequest, version: int, on_leadership_change: LeadershipChange
    ) -> LeaderAndIsrResponse:
        """Apply a LeaderAndIsr whose broker epoch has been checked."""
        manager, takes_reports = self._manager, is_tagged(request)
        with manager.log_manager.env.writes.held(), manager.partitions.state_change_lock:
            if is_of_older_controller(request, manager.controller_epoch):
                return leader_and_isr_error(request, version, ErrorCode.STALE_CONTROLLER_EPOCH)
            manager.controller_epoch = request.controller_epoch
            manager.membership.roles_epoch = request.broker_epoch
            manager.start_high_watermark_checkpoints()
            if manager.reporter is not None:
                manager.reporter.is_heard = takes_reports
            told = list(leader_and_isr_states(request, version))
            errors = {(topic_id, tp): ErrorCode.NONE for topic_id, tp, _ in told}
            reports, applied = Reports(broker_epoch=request.broker_epoch), []
            for directory, states in self._by_directory(told).items():
                part = _Part(states, takes_reports, Reports(broker_epoch=request.broker_epoch))
                work, keys = partial(self._apply, part, on_leadership_change), [tp for _, tp, _ in states]
                if manager.disks[directory].submit(Lane.CHANGE, work, keys, partial(self._finish_late, part)):
                    applied.append(part)
                else:
                    errors.update(dict.fromkeys((each[:2] for each in states), self._late_result(directory)))
                    manager.partitions.availability.fence_appends(
                        tp for _, tp, state in states if state.leader != manager.broker_id
                    )
        for part in applied:
            self._finish(part)
            errors.update(part.errors)
            add_reports(reports, part.reports)
        response = _leader_and_isr_response(errors, version)
        if takes_reports:
            response.unknown_tags = tags_of(reports)
        return response

    def _late_result(self, directory: str) -> ErrorCode:
        """The error code for the partitions whose directory has yet to apply the request."""
        has_failed = directory in self._manager.log_manager.offline_log_dirs
        return ErrorCode.KAFKA_STORAGE_ERROR if has_failed else ErrorCode.NONE

    def _by_directory(self, told: list[_Told]) -> dict[str, list[_Told]]:
        """Group the partitions by the directory that has each log, or is to get it."""
        manager = self._manager
        wanted = [
            (state.leader != manager.broker_id, tp) for _, tp, state in told if manager.broker_id in state.replicas
        ]
        places = manager.log_manager.place(tp for _, tp in sorted(wanted, key=itemgetter(0)))  # leaders come first
        found: dict[str, list[_Told]] = {}
        for each in told:
            found.setdefault(places.get(each[1]) or manager.log_manager.directory_of(each[1]) or "", []).append(each)
        return found

    def _apply(self, part: _Part, on_leadership_change: LeadershipChange) -> None:
        manager, errors, takes_reports = self._manager, part.errors, part.takes_reports
        leaders: list[_Change] = []
        followers: list[_Change] = []
        for topic_id, tp, state in part.states:
            try:
                change = self._classify(tp, topic_id, state)
                if (partition := manager.partitions.get(tp)) is not None:
                    if state.leader_epoch >= partition.leader_epoch:
                        partition.replica.take(self._told(partition, state, takes_reports))
                    was_missing = partition.replica.state.only_copy is not OnlyCopy.UNAFFECTED
                    if isinstance(change, _Change) and self._withholds(part, change):
                        change, was_missing = ErrorCode.NONE, True
                    if takes_reports and (len(state.replicas) > 1 or was_missing or tp in manager.returning):
                        part.asked.append(partition)
                    manager.returning.discard(tp)
            except Exception as error:
                errors[(topic_id, tp)] = self._take_out(tp, error)
                continue
            errors[(topic_id, tp)] = change if isinstance(change, ErrorCode) else ErrorCode.NONE
            if isinstance(change, _Change):
                change.partition.default_min_isr = default_min_isr(self._machine_count(state))
                (leaders if self._leads(change) else followers).append(change)
        if part.given_up:
            manager.log_manager.loading.forget_lost_ends(part.given_up)
        new = (each.partition.topic_partition.topic for each in (*leaders, *followers) if each.state.is_new)
        with manager.log_manager.topic_configs.reading_ahead(new):
            self._make_leaders(part, leaders)
            new_followers = self._make_followers(part, followers)
        resumed = self._resume_stopped(part)
        manager.log_dir_moves.go_on([*(change.partition for change in [*leaders, *followers]), *resumed])
        manager.fetchers.shutdown_idle_threads()
        on_leadership_change(part.leaders, new_followers)
        if manager.repairs is not None:
            manager.repairs.look_at(each.topic_partition for each in (*part.leaders, *new_followers))
        part.reports = reports_of(part.reports.broker_epoch, part.asked)
        part.needs_checkpoint = any(_needs_checkpoint(change.state, takes_reports) for change in (*leaders, *followers))
        only_copies.announce(manager.log_manager, part.missing)

    def _withholds(self, part: _Part, change: _Change) -> bool:
        """Whether the replica neither leads nor follows, because it lacks records of the only copy."""
        partition, state, topic_id = change
        replica, found = partition.replica, only_copies.judge(partition, state, takes_reports=part.takes_reports)
        if found is OnlyCopy.MISSING and replica.state.only_copy is not OnlyCopy.MISSING:
            part.missing.append(partition.topic_partition)
        if found is OnlyCopy.UNDECIDED and state.leader == NO_LEADER:
            replica.take(events.LeaderGone(state.leader_epoch, 0))  # as a candidate, it reports only once
        if found is OnlyCopy.UNAFFECTED and partition.topic_partition in self._manager.log_manager.incomplete.ends:
            only_copies.go_on(partition, state, topic_id)
            part.given_up.append(partition.topic_partition)
        replica.take(events.OnlyCopyJudged(found))
        return found is not OnlyCopy.UNAFFECTED

    def _finish(self, part: _Part) -> None:
        """Await the new leaders' followers, and ask for a checkpoint. This needs no state change lock."""
        self._manager.expect_followers(part.leaders)
        for partition in part.leaders:
            release_eligible(partition)
        if part.needs_checkpoint:
            self._manager.checkpoint_soon()

    def _finish_late(self, part: _Part) -> None:
        """Finish a part after the controller has had its response, and report the replicas that it asked about.

        The controller learns of a storage error when the directory is reported.
        """
        self._finish(part)
        for partition in part.asked:
            self._manager.report(partition)

    def _told(self, partition: Partition, state: LeaderAndIsrPartitionState, takes_reports: bool) -> events.Told:
        me, finding = self._manager.broker_id, events.Finding.NOTHING
        log = partition.log or self._manager.log_manager.get_log(partition.topic_partition)
        if me in state.isr:
            if log is None and state.is_new and state.leader_epoch == 0:
                finding = events.Finding.CREATED
            elif log is None and is_restore_between(0, state.leader_epoch):
                finding = events.Finding.MISSING
        elif log is None:
            finding = events.Finding.MISSING
        elif log.config.compact and me in state.adding_replicas:
            finding = events.Finding.REASSIGNED
        guidance = (carried(state, Guidance) or GUARDED) if takes_reports and len(state.replicas) > 1 else UNGUARDED
        return events.Told(state.leader_epoch, guidance, me in state.isr, state.leader == me, finding)

    def _machine_count(self, state: LeaderAndIsrPartitionState) -> int:
        """The number of machines that hold the partition's settled replicas.

        Where replicas may share machines, it is 0 unless the controller tells.
        """
        guidance = carried(state, Guidance) or GUARDED
        if self._manager.config.get_bool("odradek.replicas.share.machines"):
            return guidance.settled_machines
        machine_of = dict(zip(state.replicas, guidance.machines, strict=False))
        return guidance.settled_machines or settled_machines(state.replicas, state.adding_replicas, machine_of)

    def _leads(self, change: _Change) -> bool:
        partition = change.partition
        if change.state.leader != self._manager.broker_id:
            return False
        if may_lead(partition.replica.state):
            return True
        logger.warning("%s: declining to lead, since this replica may have lost records", partition.topic_partition)
        return False

    def _classify(self, tp: TopicPartition, topic_id: bytes, state: LeaderAndIsrPartitionState) -> _Change | ErrorCode:
        """The change of role that the state asks for, or else its result."""
        manager = self._manager
        slot = manager.partitions.slots.get(tp)
        if isinstance(slot, OfflineSlot):
            return ErrorCode.KAFKA_STORAGE_ERROR
        partition = slot or manager.add_partition(tp)
        has_id, loaded = topic_id != ZERO_UUID, manager.log_manager.get_log(tp) if partition.log is None else None
        if has_id and loaded is not None and loaded.metadata_file.correct(topic_id):
            logger.warning("%s: corrected a damaged character in partition.metadata", tp)
        known_id = partition.known_topic_id()
        if has_id and known_id is not None and known_id != topic_id:
            logger.error("%s: the topic id from the controller does not match the log's topic id", tp)
            if loaded is not None:
                partition.replica.take(events.HistoryFound(History.MISMATCHED))
            return ErrorCode.INCONSISTENT_TOPIC_ID
        if state.leader_epoch > partition.leader_epoch:
            if manager.broker_id in state.replicas:
                return _Change(partition, state, topic_id)
            logger.warning("ignoring LeaderAndIsr for %s: this broker is not among the replicas %s", tp, state.replicas)
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if state.leader_epoch < partition.leader_epoch:
            return ErrorCode.STALE_CONTROLLER_EPOCH
        if topic_id == partition.topic_id:
            return ErrorCode.STALE_CONTROLLER_EPOCH
        partition.assign_topic_id(topic_id)
        if not partition.is_leader:
            manager.fetchers.update_topic_ids({tp: topic_id if has_id else None})
        return ErrorCode.NONE

    def _make_leaders(self, part: _Part, changes: list[_Change]) -> None:
        self._manager.fetchers.remove([change.partition.topic_partition for change in changes])
        for partition, state, topic_id in changes:
            try:
                partition.make_leader(state, topic_id)
                part.leaders.append(partition)
            except Exception as error:
                part.errors[(topic_id, partition.topic_partition)] = self._take_out(partition.topic_partition, error)

    def _make_followers(self, part: _Part, changes: list[_Change]) -> list[Partition]:
        manager = self._manager
        fetch_again: list[Partition] = []
        done = []
        for partition, state, topic_id in changes:
            # A log that is reported for an election must stop changing.
            is_compared = part.takes_reports and state.leader == NO_LEADER and len(state.replicas) > 1
            try:
                if state.leader == manager.broker_id:
                    partition.ensure_log(state, topic_id)  # in its old epoch, in case a later controller insists
                elif is_compared or manager.metadata_cache.is_alive(state.leader):
                    if partition.make_follower(state, topic_id):
                        fetch_again.append(partition)
                    done.append(partition)
                else:
                    # The epoch stays as it is, so the same request counts as newer once the leader is known.
                    logger.info("%s: leader %d is not known to be alive", partition.topic_partition, state.leader)
                    partition.ensure_log(state, topic_id)
            except Exception as error:
                part.errors[(topic_id, partition.topic_partition)] = self._take_out(partition.topic_partition, error)
        manager.fetchers.remove([partition.topic_partition for partition in fetch_again])
        for partition in fetch_again:
            manager.delayed.check_produce_and_fetch(partition.topic_partition)
        if manager.membership.is_leaving:  # or leaders would try to take it into their ISRs, and wait for it meanwhile
            in_sync = {change.partition for change in changes if manager.broker_id in change.state.isr}
            fetch_again = [each for each in fetch_again if each in in_sync]
        if not manager.is_shutting_down:
            self._add_fetchers(manager.fetchers, (each for each in fetch_again if each.leader_id != NO_LEADER))
        return done

    def _resume_stopped(self, part: _Part) -> list[Partition]:
        """Followers go on in the epoch in which they were stopped, if its leader is there again.

        A controller stops the followers of a departed leader before it elects. If it dies then, Apache Kafka's
        controller can find the leader registered again, and begins no new epoch.
        """
        manager = self._manager
        resumed = [
            partition
            for _, tp, state in part.states
            if self._stopped.pop(tp, None) == state.leader_epoch
            and (partition := manager.partitions.get(tp)) is not None
            and partition.leader_id == state.leader != manager.broker_id
            and manager.metadata_cache.is_alive(state.leader)
            and not (manager.membership.is_leaving or manager.is_shutting_down)
        ]
        if resumed:
            self._add_fetchers(manager.fetchers, resumed)
        return resumed

    def _add_fetchers(self, fetchers: FetcherManager, partitions: Iterable[Partition]) -> None:
        manager = self._manager
        listener = manager.config.inter_broker_listener_name
        states: dict[TopicPartition, InitialFetchState] = {}
        for partition in partitions:
            leader, log = partition.leader_id, partition.log
            node = None if leader is None else manager.metadata_cache.broker_node(leader, listener)
            if node is None or log is None:
                logger.error(
                    "%s: leader %s has no endpoint for listener %s", partition.topic_partition, leader, listener
                )
                continue
            states[partition.topic_partition] = InitialFetchState(
                partition.topic_id, node, partition.leader_epoch, manager.initial_fetch_offset(log)
            )
        fetchers.add(states)

    def _take_out(self, tp: TopicPartition, error: Exception) -> ErrorCode:
        """End the former role of a partition that could not take its new one, and return its error. Its files stay.

        A storage error keeps it offline until the broker restarts. After any other, the next LeaderAndIsr tries again.
        """
        manager = self._manager
        manager.fetchers.remove([tp])
        manager.log_dir_moves.stop([tp])
        partition = manager.partitions.get(tp)
        if partition is not None:
            partition.clear()
        if isinstance(error, StorageError | OSError):
            logger.error("%s: log directory failure; marking the partition offline", tp, exc_info=error)
            manager.mark_offline(tp)
        else:
            logger.error("%s: cannot become leader or follower; this broker does not serve it", tp, exc_info=error)
        manager.delayed.check_produce_and_fetch(tp)
        return _code_of(error)

    # ------------------------------------------------------------------ StopReplica

    def stop_replicas(
        self,
        request: StopReplicaRequest,
        version: int,
        on_stopped: Callable[[TopicPartition, int], None],
    ) -> StopReplicaResponse:
        """Apply a StopReplica whose broker epoch has been checked.

        `on_stopped(partition, leader_epoch)` is called for every partition that was deleted here.
        """
        manager = self._manager
        with manager.partitions.state_change_lock:
            if is_of_older_controller(request, manager.controller_epoch):
                manager.fetchers.shutdown_idle_threads()
                return StopReplicaResponse(error_code=ErrorCode.STALE_CONTROLLER_EPOCH)
            manager.controller_epoch = request.controller_epoch
            errors: dict[TopicPartition, ErrorCode] = {}
            by_directory: dict[str, list[tuple[TopicPartition, int, bool]]] = {}
            for state in stop_replica_states(request, version):
                errors[state[0]] = ErrorCode.NONE
                by_directory.setdefault(manager.log_manager.directory_of(state[0]) or "", []).append(state)
            for directory, states in by_directory.items():
                found: dict[TopicPartition, ErrorCode] = {}
                keys = [tp for tp, _, _ in states]
                work = partial(self._stop_all, states, found, on_stopped)
                if manager.disks[directory].submit(Lane.DELETE, work, keys):
                    errors.update(found)
                else:
                    errors.update(dict.fromkeys(keys, self._late_result(directory)))
                    manager.partitions.availability.fence_appends(keys)
            return StopReplicaResponse(
                error_code=ErrorCode.NONE,
                partition_errors=[
                    StopReplicaPartitionError(topic_name=tp.topic, partition_index=tp.partition, error_code=code)
                    for tp, code in errors.items()
                ],
            )

    def delete(self, tp: TopicPartition, leader_epoch: int, on_stopped: Callable[[TopicPartition, int], None]) -> None:
        """Apply a StopReplica that this broker has missed. Call it in the lane of the log's directory."""
        self._stop_all([(tp, leader_epoch, True)], {}, on_stopped)

    def _stop_all(
        self,
        states: list[tuple[TopicPartition, int, bool]],
        errors: dict[TopicPartition, ErrorCode],
        on_stopped: Callable[[TopicPartition, int], None],
    ) -> None:
        accepted: dict[TopicPartition, tuple[int, bool]] = {}
        for tp, leader_epoch, delete in states:
            slot = self._manager.partitions.slots.get(tp)
            if slot is OFFLINE:
                errors[tp] = ErrorCode.KAFKA_STORAGE_ERROR
            elif isinstance(slot, Partition) and not (
                leader_epoch in (EPOCH_DURING_DELETE, NO_EPOCH) or leader_epoch >= slot.leader_epoch
            ):
                errors[tp] = ErrorCode.FENCED_LEADER_EPOCH
            else:
                errors[tp] = ErrorCode.NONE
                accepted[tp] = (leader_epoch, delete)
                self._stopped.pop(tp, None)
                if isinstance(slot, Partition) and leader_epoch == slot.leader_epoch and not delete:
                    self._stopped[tp] = leader_epoch
        self._stop(accepted, errors)
        for tp, (leader_epoch, delete) in accepted.items():
            if delete and errors[tp] is ErrorCode.NONE:
                on_stopped(tp, leader_epoch)
        self._manager.fetchers.shutdown_idle_threads()

    def _stop(self, accepted: dict[TopicPartition, tuple[int, bool]], errors: dict[TopicPartition, ErrorCode]) -> None:
        manager = self._manager
        manager.fetchers.remove(list(accepted))
        manager.log_dir_moves.stop(accepted)
        deleted: list[PartitionLog] = []
        for tp, (leader_epoch, delete) in accepted.items():
            try:
                if delete:
                    manager.remove_partition(tp)
                if delete and leader_epoch >= 0:
                    manager.doubts.note_reassigned(tp)
                manager.delayed.check_produce_and_fetch(tp)
                for is_future in (True, False) if delete else ():
                    if (log := manager.log_manager.async_delete(tp, is_future=is_future, checkpoint=False)) is not None:
                        deleted.append(log)
            except Exception as error:
                logger.error("%s: cannot %s", tp, "delete its log" if delete else "stop", exc_info=error)
                errors[tp] = _code_of(error)
        manager.log_manager.maintenance.forget_deleted(deleted)
        if gone := [tp for tp, (_, delete) in accepted.items() if delete and tp in manager.log_manager.incomplete.ends]:
            manager.log_manager.loading.forget_lost_ends(gone)
        manager.forget_topics({tp.topic for tp, (_, delete) in accepted.items() if delete})


def _needs_checkpoint(state: LeaderAndIsrPartitionState, takes_reports: bool) -> bool:
    """Whether only a checkpoint would show a later loss: of a new log, or of records that no other replica has."""
    is_unshared = len(state.isr) == 1 or state.leader == NO_LEADER
    return state.is_new or (takes_reports and len(state.replicas) > 1 and is_unshared)


def _code_of(error: Exception) -> ErrorCode:
    return ErrorCode.KAFKA_STORAGE_ERROR if isinstance(error, OSError) else error_of(error)[0]


def leader_and_isr_states(
    request: LeaderAndIsrRequest, version: int
) -> Iterator[tuple[bytes, TopicPartition, LeaderAndIsrPartitionState]]:
    """(topic id, partition, state) of a request in any version."""
    if version < 2:
        for state in request.ungrouped_partition_states:
            yield ZERO_UUID, TopicPartition(state.topic_name, state.partition_index), state
        return
    for topic in request.topic_states:
        for state in topic.partition_states:
            yield topic.topic_id, TopicPartition(topic.topic_name, state.partition_index), state


def leader_and_isr_error(request: LeaderAndIsrRequest, version: int, code: ErrorCode) -> LeaderAndIsrResponse:
    """The whole request refused: the code at top level and on every partition."""
    errors = {(topic_id, tp): code for topic_id, tp, _ in leader_and_isr_states(request, version)}
    response = _leader_and_isr_response(errors, version)
    response.error_code = code
    return response


def _leader_and_isr_response(
    errors: dict[tuple[bytes, TopicPartition], ErrorCode], version: int
) -> LeaderAndIsrResponse:
    if version < 5:
        return LeaderAndIsrResponse(
            partition_errors=[
                LeaderAndIsrPartitionError(topic_name=tp.topic, partition_index=tp.partition, error_code=code)
                for (_, tp), code in errors.items()
            ]
        )
    topics: dict[bytes, list[LeaderAndIsrPartitionError]] = {}
    for (topic_id, tp), code in errors.items():
        topics.setdefault(topic_id, []).append(
            LeaderAndIsrPartitionError(partition_index=tp.partition, error_code=code)
        )
    return LeaderAndIsrResponse(
        topics=[
            LeaderAndIsrTopicError(topic_id=topic_id, partition_errors=partitions)
            for topic_id, partitions in topics.items()
        ]
    )


def stop_replica_states(request: StopReplicaRequest, version: int) -> Iterator[tuple[TopicPartition, int, bool]]:
    """(partition, leader epoch, delete) of a request in any version."""
    if version == 0:
        for old in request.ungrouped_partitions:
            yield TopicPartition(old.topic_name, old.partition_index), NO_EPOCH, request.delete_partitions
    elif version <= 2:
        for topic in request.topics:
            for index in topic.partition_indexes:
                yield TopicPartition(topic.name, index), NO_EPOCH, request.delete_partitions
    else:
        for state in request.topic_states:
            for partition in state.partition_states:
                yield (
                    TopicPartition(state.topic_name, partition.partition_index),
                    partition.leader_epoch,
                    partition.delete_partition,
                )
