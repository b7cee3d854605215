"""One partition as this broker holds it: leader or follower, its log, its ISR, its high watermark.

All state is guarded by one lock a partition (see `broker/server/lock_order.py`). Purgatories are checked, and ISR
changes are submitted, only after the lock is released.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from odradek.broker.replication.isr.machine import IsrEffect, IsrEvent, transition
from odradek.broker.replication.isr.remote_replica import RemoteReplica
from odradek.broker.replication.isr.state import CommittedIsr, IsrState, LeaderAndIsr, LeaderRecoveryState
from odradek.broker.replication.partition_environment import PartitionEnvironment
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.history import history_at_adoption, store_history
from odradek.broker.replication.replica.machine import Replica
from odradek.broker.replication.replica.start import prepare_start_to_follow, take_over_start
from odradek.broker.replication.replica.state import StoreWait
from odradek.broker.replication.replica.syncs import LeaderSyncs
from odradek.controller.elections.quorum import machines_of, settled_min_isr, spanned, spare, suffice
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.deletion.cuts import keep_gap, start_after_remote
from odradek.log.errors import StorageError, UnexpectedAppendOffsetError
from odradek.log.partition.filling import obey_mark
from odradek.log.partition.leader_appends import LogAppendInfo, Run
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.local.changes import Changes
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.checked import CheckedBatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState
from odradek.network.protocol.replica_tags import History
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.platform.interning import interned
from odradek.platform.traced_lock import TracedLock

logger = logging.getLogger("broker.replication.partition")

NO_EPOCH = -1
_NOT_YET, _ENOUGH = (False, ErrorCode.NONE), (True, ErrorCode.NONE)


class Partition(LeaderSyncs):
    """One partition on this broker, with its role, log and ISR.

    Public attributes are for reading by others under `lock`, or as a hint without it.
    """

    __slots__ = (
        "adding_replicas",
        "assignment",
        "changes",
        "default_min_isr",
        "environment",
        "future_log",
        "isr_state",
        "leader_epoch_start_offset",
        "lock",
        "log",
        "partition_epoch",
        "remote_replicas",
        "removing_replicas",
        "replica",
        "topic_id",
        "topic_partition",
        "truncations",
    )

    def __init__(self, topic_partition: TopicPartition, environment: PartitionEnvironment) -> None:
        super().__init__()
        self.topic_partition = topic_partition
        self.environment: PartitionEnvironment = environment
        self.lock = TracedLock()
        self.log: PartitionLog | None = None
        self.future_log: PartitionLog | None = None
        self.truncations = 0  # how often either log was cut; tells a mover that what it has read is void
        self.topic_id = ZERO_UUID
        self.partition_epoch = 0
        self.leader_epoch_start_offset: int | None = None
        self.assignment: tuple[int, ...] = ()
        self.adding_replicas: tuple[int, ...] = ()
        self.removing_replicas: tuple[int, ...] = ()
        self.default_min_isr = 1
        self.isr_state: IsrState = CommittedIsr(())
        self.remote_replicas: dict[int, RemoteReplica] = {}
        self.changes = Changes()
        """Its log announces through it too."""
        self.replica = Replica(topic_partition, self.changes)

    # ------------------------------------------------------------------ facts about it

    @property
    def is_leader(self) -> bool:
        return self.replica.is_leader

    @property
    def leader_id(self) -> int | None:
        return self.replica.state.leader_id

    @property
    def leader_epoch(self) -> int:
        """The epoch of the role that this replica has taken."""
        return self.replica.leader_epoch

    @property
    def is_reassigning(self) -> bool:
        return bool(self.adding_replicas or self.removing_replicas)

    @property
    def is_adding_local_replica(self) -> bool:
        return self.environment.broker_id in self.adding_replicas

    @property
    def replication_factor(self) -> int:
        if not self.adding_replicas:
            return len(self.assignment)
        return len([replica for replica in self.assignment if replica not in self.adding_replicas])

    def min_isr(self, log: PartitionLog) -> int:
        """`min.insync.replicas`, or the default for this partition's machines. A reassignment may cap it."""
        wanted = log.config.min_insync_replicas or self.default_min_isr
        return settled_min_isr(wanted, self.assignment, self.adding_replicas)

    @property
    def effective_min_isr(self) -> int:
        """`min.insync.replicas`, capped by the size of the assignment."""
        assert self.log is not None
        return min(self.min_isr(self.log), len(self.remote_replicas) + 1)

    @property
    def is_under_min_isr(self) -> bool:
        return self.is_leader and (log := self.log) is not None and not self.suffice(log, self.isr_state.isr)

    def suffice(self, log: PartitionLog, members: Collection[int]) -> bool:
        """Whether a leader can commit with these `members`."""
        min_isr = log.local.config.min_insync_replicas or self.default_min_isr
        if self.replica.state.machines is None and min_isr <= len(members):
            return True
        return suffice(members, self.min_isr(log), len(self.remote_replicas) + 1, self.replica.state.machines)

    def spare_replicas(self, log: PartitionLog, members: Collection[int]) -> int:
        """Returns how many more `members` there are than a leader needs to commit."""
        return spare(members, self.min_isr(log), len(self.remote_replicas) + 1, self.replica.state.machines)

    @property
    def is_under_replicated(self) -> bool:
        return self.is_leader and self.replication_factor > len(self.isr_state.isr)

    def leader_log(self) -> PartitionLog | None:
        """The log if this broker leads the partition."""
        return self.log if self.replica.is_leader else None

    def local_log(self, current_leader_epoch: int, *, require_leader: bool) -> PartitionLog:
        """The log, after the checks every read makes: leader epoch first, then leadership.

        Raises FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH or NOT_LEADER_OR_FOLLOWER.
        """
        if current_leader_epoch != NO_EPOCH and current_leader_epoch != self.replica.leader_epoch:
            if current_leader_epoch < self.leader_epoch:
                raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
            raise ApiError(ErrorCode.UNKNOWN_LEADER_EPOCH)
        if self.log is None or not (self.replica.takes_writes if require_leader else self.replica.may_serve):
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return self.log

    # ------------------------------------------------------------------ role changes

    def make_leader(self, state: LeaderAndIsrPartitionState, topic_id: bytes) -> bool:
        """Become leader in the epoch of `state`. Returns whether this broker was not leader before."""
        with self.lock:
            if not self._begin_change(state):
                return False
            was_leader = self.is_leader
            is_new_epoch = state.leader_epoch > self.leader_epoch
            self.take(IsrEvent.LEADS, _told(state, LeaderRecoveryState.RECOVERED))
            local = self.environment.broker_id
            for broker_id in list(self.remote_replicas):
                if broker_id not in self.assignment:
                    del self.remote_replicas[broker_id]
            for broker_id in self.assignment:
                if broker_id != local and broker_id not in self.remote_replicas:
                    self.remote_replicas[broker_id] = RemoteReplica(broker_id)
            log = self._ensure_log(topic_id, is_new=state.is_new)
            keep_gap(log)  # a leader cannot fetch the missing offsets, so they stay missing on all replicas
            if not was_leader:
                take_over_start(log, self.replica.state.guidance)
            if is_new_epoch:
                epoch_start = log.log_end_offset
                self.leader_epoch_start_offset = epoch_start
                log.leader_epoch_cache.assign(state.leader_epoch, epoch_start, has_batch=False)
                now = self.environment.clock.wall_ms()
                for replica in self.remote_replicas.values():
                    replica.reset(
                        now, epoch_start, is_new_leader=not was_leader, in_isr=replica.broker_id in self.isr_state.isr
                    )
                logger.info(
                    "%s: leader in epoch %d from offset %d, high watermark %d, ISR %s, partition epoch %d",
                    self.topic_partition, state.leader_epoch, epoch_start, log.high_watermark, list(state.isr),
                    state.partition_epoch,
                )  # fmt: skip
            self.partition_epoch = state.partition_epoch
            store_history(log, self.replica.take(self._leads(state, log)).history)
            self.maybe_advance_high_watermark()
        self.environment.delayed.check_all(self.topic_partition)
        if not self.replica.may_serve and self.environment.compare_with_store is not None:
            self.environment.compare_with_store()
        return not was_leader

    def _leads(self, state: LeaderAndIsrPartitionState, log: PartitionLog) -> events.Leads:
        has_store = log.topic_id is not None and self.environment.compare_with_store is not None
        machine_of = dict(zip(state.replicas, self.replica.state.guidance.machines, strict=False))
        return events.Leads(
            self.environment.broker_id,
            state.leader_epoch,
            log.log_end_offset,
            is_recovering=state.leader_recovery_state == LeaderRecoveryState.RECOVERING,
            has_records=log.log_start_offset < log.log_end_offset,
            is_tiered=has_store and log.config.remote_storage_enable,
            may_be_stored=has_store and self.topic_partition.topic not in INTERNAL_TOPICS,
            machines=machines_of(state.replicas, state.adding_replicas, machine_of),
        )

    def make_follower(self, state: LeaderAndIsrPartitionState, topic_id: bytes) -> bool:
        """Become follower of `state.leader`. Returns whether the leader epoch grew, so fetching must start again.

        Without a leader the log stays as it is, to be compared with the others.
        """
        with self.lock:
            if not self._begin_change(state):
                return False
            is_new_epoch = state.leader_epoch > self.leader_epoch
            self.take(IsrEvent.FOLLOWS, _told(state, LeaderRecoveryState(state.leader_recovery_state)))
            self.remote_replicas.clear()
            self._flush_end = 0
            log = self._ensure_log(topic_id, is_new=state.is_new)
            if state.leader >= 0:
                self._cut_at_gap(log, in_isr=self.environment.broker_id in state.isr)
                prepare_start_to_follow(log, self.replica.state.guidance)
                self.replica.take(events.Follows(state.leader, state.leader_epoch))
            else:
                self.replica.take(events.LeaderGone(state.leader_epoch, log.high_watermark))
            if is_new_epoch:
                logger.info(
                    "%s: follower of %d in epoch %d, log end %d, high watermark %d, partition epoch %d",
                    self.topic_partition, state.leader, state.leader_epoch, log.log_end_offset, log.high_watermark,
                    state.partition_epoch,
                )  # fmt: skip
            self.leader_epoch_start_offset = None
            self.partition_epoch = state.partition_epoch
            return is_new_epoch

    def _cut_at_gap(self, log: PartitionLog, *, in_isr: bool) -> None:
        """A follower fetches again from where its recovery found offsets missing: no leader epoch would tell of them.

        An ISR member, which may be elected at any moment, keeps a gap below the first dirty offset: Kafka's cleaner
        leaves such gaps above the checkpointed recovery point. The caller has checked that the leader is alive.
        """
        gap = log.losses.gap_offset
        if gap is not None and not (in_isr and gap < self.environment.log_manager.first_dirty_offset(log)):
            self.truncate_to(gap)
        else:
            keep_gap(log)

    def ensure_log(self, state: LeaderAndIsrPartitionState, topic_id: bytes) -> None:
        """Only create the log, for a follower whose leader is not known yet."""
        with self.lock:
            self._ensure_log(topic_id, is_new=state.is_new)

    def _begin_change(self, state: LeaderAndIsrPartitionState) -> bool:
        """Take over what holds for either role. False, changing nothing, if `state` is outdated."""
        if state.partition_epoch < self.partition_epoch:
            logger.info(
                "%s: ignoring a leader or follower change: its partition epoch %d is older than %d",
                self.topic_partition, state.partition_epoch, self.partition_epoch,
            )  # fmt: skip
            return False
        self.assignment = interned(tuple(state.replicas))
        self.adding_replicas = interned(tuple(state.adding_replicas))
        self.removing_replicas = interned(tuple(state.removing_replicas))
        return True

    def _ensure_log(self, topic_id: bytes, *, is_new: bool) -> PartitionLog:
        if self.log is None:
            self.log = self.environment.create_log(self.topic_partition, topic_id, is_new=is_new, is_future=False)
            self.log.local.changes = self.changes
            self.replica.acknowledged.load(self.log)
            if topic_id != ZERO_UUID and self.log.topic_id is None and self.log.latest_epoch is not None:
                found = history_at_adoption(self.log, self.replica.state.told_epoch)
                self.replica.take(events.HistoryFound(found))
            elif self.replica.state.history is History.MISMATCHED:  # a controller has since told the log's own id
                self.replica.take(events.HistoryFound(History.OWN))
        store_history(self.log, self.replica.state.history)  # before the topic id, with which it would be evidence
        self.assign_topic_id(topic_id)
        return self.log

    def assign_topic_id(self, topic_id: bytes) -> None:
        """Name the topic to other brokers as the controller does.

        Below protocol 2.8 it tells no id, and then neither it nor a leader could look up the one that the log keeps.
        """
        if self.log is not None and self.log.topic_id is None and topic_id != ZERO_UUID:
            self.log.metadata_file.assign(topic_id)
        if topic_id != self.topic_id:
            self.topic_id = topic_id
            self.changes.announce()

    def known_topic_id(self) -> bytes | None:
        """The id this partition was made with, or that its log on disk was written under, if any."""
        if self.topic_id != ZERO_UUID:
            return self.topic_id
        return self.environment.log_topic_id(self.topic_partition)

    def clear(self) -> None:
        """Forget everything: the partition is deleted here, or its log directory failed."""
        with self.lock:
            self.log = None
            self.future_log = None
            self.leader_epoch_start_offset = None
            self.take(IsrEvent.CLEARED)
            self.replica.take(events.Cleared())
            self.remote_replicas.clear()

    # ------------------------------------------------------------------ appends

    def append_run(self, run: Run) -> bool:
        """Append checked batches in order. Returns whether the high watermark moved. Raises NOT_LEADER_OR_FOLLOWER."""
        # Also before the lock, which a follower holds while it truncates.
        if (log := self._led_log()).metadata_file.is_dirty:
            log.metadata_file.maybe_flush()
        with self.lock:
            if self.log is not log or not self.replica.takes_writes:
                log = self._led_log()
            has_enough = not self.remote_replicas or self.suffice(log, self.isr_state.isr)
            batches, epoch = run.batches if has_enough else self._below_min_isr(run, log), self.replica.leader_epoch
            log.append_as_leader(run, obey_mark(log, run, batches, epoch) if log.env.marks else batches, epoch)
            if run.special_results and all(map(run.has_failed, run.batches)):
                return False
            if log.is_flush_due():
                run.awaits_flush, self._flush_end = True, run.end_offset
            if not self.remote_replicas:
                reached = self._reached_by_disk(log, run)
                is_alone = self.isr_state.maximal.issubset(self.assignment)
                if is_alone and log.offsets.maybe_increment_high_watermark(reached):
                    run.is_replicated = reached.message_offset >= run.end_offset
                    return True
                return False
            if not all(map(run.needs_all_replicas, run.batches)):
                self.replica.acknowledged.note_append(log, is_exposed=not has_enough)
            self._reached_by_disk(log, run)  # the leader syncs while its followers fetch
            if len(self.isr_state.isr) > 1 or not self.maybe_advance_high_watermark():  # no follower has the records
                return False
            run.is_replicated = self.has_enough_replicas(run.end_offset) == _ENOUGH
            return True

    def _led_log(self) -> PartitionLog:
        log = self.log
        if log is None or not self.replica.takes_writes:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return log

    def _below_min_isr(self, run: Run, log: PartitionLog) -> dict[Any, CheckedBatch]:
        """Fail the batches that need more in-sync replicas than there are; returns the others."""
        isr = self.isr_state.isr
        has_siblings = spanned(isr, self.replica.state.machines) < len(isr)
        error = ApiError(
            ErrorCode.NOT_ENOUGH_REPLICAS,
            f"The size of the current ISR {list(isr)} is insufficient to satisfy the min.isr "
            f"requirement of {self.effective_min_isr} for partition {self.topic_partition}"
            + (", since brokers on one machine count once" if has_siblings else ""),
        )
        run.special_results |= dict.fromkeys(filter(run.needs_all_replicas, run.batches), error)
        taken = {sender: batch for sender, batch in run.batches.items() if sender not in run.special_results}
        if taken:
            self.replica.acknowledged.mark(log)
        return taken

    def append_as_follower(
        self, records: Any, *, source_start: int = 0, is_future: bool = False
    ) -> LogAppendInfo | None:
        """Append records that were fetched from the leader (or, for a future log, from the current one).

        A first batch that begins below the log's end but reaches past it restarts the log there, if that holds nothing
        from `source_start` on: the log start offset of who sent it, which DeleteRecords may have put inside a batch.
        """
        with self.lock:
            log = self.future_log if is_future else self.log
            if log is None:
                return None
            try:
                info = log.append_as_follower(records)
            except UnexpectedAppendOffsetError as error:
                empty = log.log_end_offset <= max(log.log_start_offset, source_start)
                if not (empty and error.first_offset < log.log_end_offset <= error.last_offset):
                    raise
                logger.info("%s: restarting the empty log at offset %d", self.topic_partition, error.first_offset)
                start = log.log_start_offset
                self.truncate_fully_and_start_at(error.first_offset, is_future=is_future)
                info = log.append_as_follower(records)
                if 0 <= source_start < start:  # the source's start is not recorded, so no fetch will raise this one
                    log.offsets.set_log_start_offset(start)
            if not is_future and self.replica.state.store_wait is not StoreWait.NONE:
                self.replica.take(events.Fetched())
        if info.valid_bytes and log.is_flush_due():
            log.flush()
        return info

    def truncate_to(
        self, offset: int, *, is_future: bool = False, salvages: bool = False, is_committed: bool = False
    ) -> None:
        """Cut the log, and with it a future log; or only the future log. See `LogManager.truncate_to`."""
        with self.lock:
            self.truncations += 1
            if not is_future:
                self.environment.log_manager.truncate_to(
                    {self.topic_partition: offset}, salvages=salvages, is_committed=is_committed
                )
                self.replica.acknowledged.note_cut(offset)
            if self.future_log is not None:
                with self._future_log_errors(is_future):
                    self.environment.log_manager.truncate_to({self.topic_partition: offset}, is_future=True)

    def truncate_fully_and_start_at(self, offset: int, *, is_future: bool = False, salvages: bool = False) -> None:
        """Empty the log, and with it a future log; or only the future log."""
        manager, tp = self.environment.log_manager, self.topic_partition
        with self.lock:
            self.truncations += 1
            if not is_future:
                manager.truncate_fully_and_start_at(tp, offset, salvages=salvages)
                self.replica.acknowledged.note_cut(0)
            if self.future_log is not None:
                with self._future_log_errors(is_future):
                    manager.truncate_fully_and_start_at(tp, offset, is_future=True)

    def start_after_remote(
        self,
        offset: int,
        log_start_offset: int,
        epochs: Sequence[EpochEntry],
        snapshot: bytes,
        *,
        is_future: bool = False,
        salvages: bool = False,
    ) -> None:
        """Empty a tiered log, or its future log, and continue it at `offset`. A future log follows the current one."""
        with self.lock:
            log = self.future_log if is_future else self.log
            if log is None:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            self.truncations += 1
            maintenance = self.environment.log_manager.maintenance
            maintenance.lower_recovery_points({log: 0})
            start_after_remote(log, offset, log_start_offset, epochs, snapshot, salvages=salvages)
            maintenance.checkpoint(log.parent_dir)

    @contextmanager
    def _future_log_errors(self, is_future: bool) -> Iterator[None]:
        """Only log a storage error of the future log inside the block, unless the work `is_future`.

        The failure of the other directory (which has been reported) must not keep the log itself from going on.
        """
        try:
            yield
        except StorageError:
            if is_future:
                raise
            logger.warning("%s: its future log cannot be truncated", self.topic_partition, exc_info=True)

    def has_enough_replicas(self, required_offset: int) -> tuple[bool, ErrorCode]:
        """Whether an acks=all append up to `required_offset` may be answered, and with what."""
        log = self.log
        if log is None or not self.replica.is_leader:
            return True, ErrorCode.NOT_LEADER_OR_FOLLOWER
        if log.high_watermark < required_offset:
            return _NOT_YET
        min_isr = log.local.config.min_insync_replicas or self.default_min_isr
        if self.replica.state.machines is None and min_isr <= len(self.isr_state.maximal):
            return _ENOUGH
        with self.lock:
            if self.log is None:
                return True, ErrorCode.NOT_LEADER_OR_FOLLOWER
            if self.spare_replicas(self.log, self.isr_state.maximal) >= 0:
                return _ENOUGH
        return True, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND

    def has_flushed(self, required_offset: int) -> tuple[bool, ErrorCode]:
        """`has_enough_replicas` for an acks=1 append that awaits a flush."""
        log = self.log
        if log is None or not self.replica.is_leader:
            return True, ErrorCode.NOT_LEADER_OR_FOLLOWER
        return _ENOUGH if self._is_flushed(log, required_offset) else _NOT_YET

    # ------------------------------------------------------------------ high watermark

    def maybe_advance_high_watermark(self) -> bool:
        """Move a leader's high watermark as far as its disk and the maximal ISR allow. Call under `lock`.

        Frozen while under min.insync.replicas, and while there are eligible leader replicas. A replica outside the ISR
        that is caught up holds it back too, so that the replica can join. So does an ISR member without a replica: a
        reassignment ends by changing the replicas first and the ISR second, and until then that member can be elected.
        """
        log = self.log
        if log is None or not self.replica.is_leader:
            return False
        candidate, maximal = self._reached_by_disk(log), self.isr_state.maximal
        for broker_id, replica in self.remote_replicas.items():
            if replica.log_end_offset < candidate.message_offset and (broker_id in maximal or self._is_near(replica)):
                candidate = replica.log_end_offset_metadata
        if not (log.offsets.is_above_high_watermark(candidate) and maximal.issubset(self.assignment)):
            return False
        if self.remote_replicas and (self.replica.state.has_eligible or not self.suffice(log, self.isr_state.isr)):
            return False
        return log.offsets.maybe_increment_high_watermark(candidate) is not None

    def _is_near(self, replica: RemoteReplica) -> bool:
        """Whether a replica outside the ISR is caught up, and may join it."""
        assert self.log is not None
        environment = self.environment
        now_ms, lag_ms = environment.clock.wall_ms(), environment.lag_time_max_ms
        is_caught_up = replica.is_caught_up(self.log.log_end_offset, now_ms, lag_ms)
        return is_caught_up and environment.may_join_isr(self, replica.broker_id)

    def end_sync(self) -> bool:
        """Under `lock`: move the high watermark after a sync, and ask for the next if more has been appended.

        Returns whether the wait of a request may be over.
        """
        self._is_syncing = False
        return self.maybe_advance_high_watermark() or self._flush_end > 0

    def recheck_high_watermark(self) -> None:
        """Move the high watermark where only time, or the end of a broker, has freed it: no fetch need ever follow."""
        log = self.leader_log()
        if log is None or log.high_watermark == log.log_end_offset:
            return
        with self.lock:
            advanced = self.maybe_advance_high_watermark()
        if advanced:
            self.environment.delayed.check_all(self.topic_partition)

    def low_watermark(self) -> int:
        """Leader only: the smallest log start of all live replicas and of a future log; -1 if one is unknown."""
        with self.lock:
            log = self.leader_log()
            if log is None:
                raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
            lowest: int = log.log_start_offset
            for broker_id, replica in self.remote_replicas.items():
                if self.environment.is_alive(broker_id):
                    lowest = min(lowest, replica.log_start_offset)
            if self.future_log is not None:
                lowest = min(lowest, self.future_log.log_start_offset)
            return lowest

    # ------------------------------------------------------------------ followers and the ISR

    def follower(self, replica_id: int, current_leader_epoch: int) -> RemoteReplica:
        """The entry of an assigned follower. Raises when `replica_id` is not assigned."""
        replica = self.remote_replicas.get(replica_id)
        if replica is not None:
            return replica
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER if current_leader_epoch == NO_EPOCH else ErrorCode.UNKNOWN_LEADER_EPOCH
        raise ApiError(code, f"replica {replica_id} is not assigned to {self.topic_partition}")

    def take(self, event: IsrEvent, told: LeaderAndIsr | None = None) -> IsrEffect:
        """Under `lock`: let an event happen to the ISR; returns what is to be done about it.

        Nothing else sets its state. Raises IllegalIsrEventError, and changes nothing, for what cannot happen now.
        """
        effect, self.isr_state = transition(self.isr_state, event, told)
        self.changes.announce()
        return effect

    def forget_positions(self) -> None:
        """Forget the file positions of the followers' offsets, because the log has other files now. Hold `lock`."""
        if self.log is not None:
            local = self.log.local
            local.changes, local.synced = self.changes, LogOffsetMetadata(local.synced.message_offset)
        self.changes.announce()
        for replica in self.remote_replicas.values():
            replica.log_end_offset_metadata = LogOffsetMetadata(replica.log_end_offset)
        self.tidy_marker()

    def tidy_marker(self) -> None:
        """Bring the files `unreplicated-records` and `unproven-history` up to date.

        See `Acknowledged.tidy` and `store_history`. A failure is reported for the log directory.
        """
        with self.lock, suppress(StorageError):
            if self.log is not None:
                self.replica.acknowledged.tidy(self.log, is_below_min_isr=self.is_under_min_isr)
                store_history(self.log, self.replica.state.history)


def _told(state: LeaderAndIsrPartitionState, recovery: LeaderRecoveryState) -> LeaderAndIsr:
    return LeaderAndIsr(state.leader, state.leader_epoch, interned(tuple(state.isr)), recovery, state.partition_epoch)
