"""All partitions of this broker: appends, reads, deletes; and what has to happen to them regularly."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.availability import is_free, when_free
from odradek.broker.replication.follower.fetcher_manager import FetcherManager
from odradek.broker.replication.health.activity import Membership
from odradek.broker.replication.health.doubts import Doubts
from odradek.broker.replication.health.full_disks import FullDisks
from odradek.broker.replication.health.missed_news import MissedNews
from odradek.broker.replication.health.partition_metrics import COUNTS, PartitionMetrics, counts
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.health.slow_disks import SlowDisks
from odradek.broker.replication.health.stalls import hosted_in
from odradek.broker.replication.leader.awaited_followers import AwaitedFollowers
from odradek.broker.replication.leader.deletions import delete_and_store
from odradek.broker.replication.leader.drains import Drains
from odradek.broker.replication.leader.isr_changes import check_front, maybe_shrink_isr, release_eligible
from odradek.broker.replication.leader.missed_starts import MissedStarts
from odradek.broker.replication.leader.replica_selector import ReplicaSelector
from odradek.broker.replication.leader_appender import LeaderAppender, Place, refusal_of
from odradek.broker.replication.log_dirs import future_log
from odradek.broker.replication.log_dirs.high_watermarks import HighWatermarkCheckpoints
from odradek.broker.replication.log_dirs.moves import LogDirMoves
from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partition_environment import AlterPartitionSender, IsrMeters, SyncRequester
from odradek.broker.replication.partitions import OFFLINE, Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.repair.leftovers import Leftovers
from odradek.broker.replication.repair.peers import Peers
from odradek.broker.replication.repair.repairs import Repairs
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.remote_tier import RemoteTier
from odradek.broker.replication.results import AppendResult, Write
from odradek.broker.replication.throttle import ReplicaTraffic
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.replication.waiting.delayed_delete_records import DelayedDeleteRecords, DeleteRecordsCallback
from odradek.broker.replication.waiting.sync_requests import SyncRequests
from odradek.log.directory.log_dir import Lane
from odradek.log.management.manager import LogManager
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import VerificationGuard
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import DiskNotice, Duties
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler
from odradek.timer.worker import Workers

logger = logging.getLogger("broker.replication.replica_manager")

_METRICS_FLUSH_MS = 1000


class ReplicaManager:
    """The partitions of this broker.

    Handlers append to partitions and read from them here; it is also what a `Partition` knows of its broker.
    """

    def __init__(
        self,
        config: KafkaConfig,
        *,
        clock: Clock,
        scheduler: Scheduler,
        log_manager: LogManager,
        metadata_cache: MetadataCache,
        delayed: DelayedOperations,
        alter_partition: AlterPartitionSender,
        partitions: Partitions,
        traffic: ReplicaTraffic,
        fetchers: FetcherManager,
        selector: ReplicaSelector | None,
        replica_metrics: ReplicaMetrics,
        metrics: Metrics,
        action_queue: ActionQueue,
        workers: Workers | None = None,
        report: Callable[[Partition], None] = lambda partition: None,
        missed_starts: MissedStarts | None = None,
    ) -> None:
        self.config = config
        self.broker_id = config.broker_id
        self.clock = clock
        self.lag_time_max_ms = config.get_int("replica.lag.time.max.ms")
        self.log_manager = log_manager
        self.metadata_cache = metadata_cache
        self.delayed = delayed
        self.alter_partition = alter_partition
        self.report = report
        self.missed_starts = missed_starts
        self.doubts = Doubts(log_manager, partitions)
        self.metrics = replica_metrics
        self.isr_meters: IsrMeters = self.metrics
        self._partition_metrics = PartitionMetrics(metrics)
        self.high_watermarks = HighWatermarkCheckpoints(log_manager)
        self.controller_epoch = 0
        self.partitions = partitions
        self.disks = partitions.availability.disks = log_manager.env.disks
        self.traffic = traffic
        self.fetchers = fetchers
        self.awaited = AwaitedFollowers(clock, config.get_int("replica.fetch.wait.max.ms"), self.is_alive)
        self.selector = selector
        self.selects_replicas = selector is not None
        """Whether a consumer may be sent to another replica."""
        self.remote_tier: RemoteTier | None = None
        self.compare_with_store: Callable[[], None] | None = None
        """Both are set at the start of a broker that has a remote store."""
        self.peers: Peers | None = None
        self.repairs: Repairs | None = None
        self.leftovers: Leftovers | None = None
        """These are set where brokers can reach each other."""
        self.is_shutting_down = False
        self.membership = Membership()
        self.returning: set[TopicPartition] = set()
        """Replicas that were offline, and whose next report has the controller elect. Lock-free: single operations."""
        self._scheduler = scheduler
        self.syncs: SyncRequester = SyncRequests(log_manager, delayed, action_queue)
        self.appender = LeaderAppender(partitions, delayed, replica_metrics, action_queue)
        self.drains = Drains(partitions, delayed, clock)
        self._missed_news = MissedNews(partitions, clock)
        self._checkpointing = False
        self._checkpoints_due: set[str] = set()  # lock-free: single operations, and a checkpoint may be repeated
        self.reporter: Reporter | None = None
        self.full_disks: FullDisks | None = None
        self.slow_disks: SlowDisks | None = None
        """All three are set where there is a channel to the controller."""
        self.log_dir_moves = LogDirMoves(config, partitions, log_manager, delayed.check_all, clock, metrics, workers)
        metrics.gauges_together("kafka.server", "ReplicaManager", COUNTS, partial(counts, partitions))

    # ------------------------------------------------------------------ life

    def startup(self) -> None:
        """Start the periodic ISR check and the flush of the meters."""
        self._scheduler.schedule("flush-topic-meters", self.metrics.flush, _METRICS_FLUSH_MS, _METRICS_FLUSH_MS)
        self._scheduler.schedule(
            "isr-expiration", self.maybe_shrink_isrs, delay_ms=0, period_ms=max(1, self.lag_time_max_ms // 2)
        )

    def start_high_watermark_checkpoints(self) -> None:
        """Start the periodic checkpoints of high watermarks, at the first LeaderAndIsr.

        An earlier one would lose what is on the disk.
        """
        if not self._checkpointing:
            self._checkpointing = True
            period = self.config.get_int("replica.high.watermark.checkpoint.interval.ms")
            for path in self.log_manager.live_log_dirs:
                self._scheduler.schedule("highwatermark-checkpoint", partial(self._checkpoint, path), 0, period)

    def checkpoint_high_watermarks(self) -> None:
        for path in self.log_manager.live_log_dirs:
            self._checkpoint(path)

    def _checkpoint(self, path: str) -> None:
        self._checkpoints_due.discard(path)
        self.high_watermarks.write(self.partitions.online(), path)
        self.doubts.store_losses(path)
        for partition in self.partitions.online():
            log, is_due = partition.log, partition.replica.acknowledged.is_marked or partition.is_under_min_isr
            if is_due and log is not None and log.parent_dir == path:
                partition.tidy_marker()

    def checkpoint_soon(self) -> None:
        """Schedule a checkpoint of the high watermarks in each live directory.

        A partition that is down to one replica or none needs that: only its high watermark will show a later loss.
        """
        for path in self.log_manager.live_log_dirs:
            if path not in self._checkpoints_due:
                self._checkpoints_due.add(path)
                self.log_manager.env.schedule_in(path, "highwatermark-checkpoint", partial(self._checkpoint, path))

    def shutdown(self) -> None:
        """Stop fetching, drop waiting operations, write the last checkpoint."""
        self.is_shutting_down = True
        self.disks.drain()
        if self.repairs is not None:
            self.repairs.shutdown()
        if self.leftovers is not None:
            self.leftovers.shutdown()
        if self.missed_starts is not None:
            self.missed_starts.shutdown()
        self.fetchers.shutdown()
        self.log_dir_moves.shutdown()
        self.delayed.shutdown()
        if self._checkpointing:
            self.checkpoint_high_watermarks()

    def maybe_shrink_isrs(self) -> None:
        """The periodic look at every partition: members of the ISR, and others that only time has made too slow."""
        for partition in self.partitions.online():
            if not is_free(partition):
                continue
            maybe_shrink_isr(partition)
            release_eligible(partition)
            check_front(partition)
            partition.recheck_high_watermark()
        if self.missed_starts is not None:
            self.missed_starts.look_at(self.partitions.leaders())
        self._missed_news.look(self.fetchers.failed)

    def on_described(self, described: Iterable[TopicPartition]) -> None:
        """Tell the replicas what UpdateMetadata says of their ISRs: those that have joined one are in doubt no more.

        Call it under the state change lock.
        """
        has_recovered = False
        for tp in described:
            partition, known = self.partitions.get(tp), self.metadata_cache.partition_state(*tp)
            if partition is not None and known is not None:
                is_in_isr, is_assigned = self.broker_id in known.isr, self.broker_id in known.replicas
                partition.replica.take(events.IsrChanged(known.leader_epoch, is_in_isr, is_assigned))
                has_recovered |= self.doubts.is_stored_loss_over(tp)
        if has_recovered:  # or a kill would bring the loss back
            self.checkpoint_soon()

    def on_brokers_gone(self) -> None:
        """Check the leaders' high watermarks again, which departed brokers outside the ISR no longer hold back."""
        for partition in self.partitions.leaders():
            when_free(partition, partition.recheck_high_watermark)

    # ------------------------------------------------------------------ partitions

    def take_disk_notice(self, follower: int, notice: DiskNotice) -> Duties:
        """Act on what a follower says of its disks' speed or space."""
        if notice.sync_ms < 0 and self.full_disks is not None:
            return self.full_disks.take_notice(follower, notice)
        if notice.sync_ms >= 0 and self.slow_disks is not None:
            self.slow_disks.take_notice(follower, notice)
        return Duties()

    def may_join_isr(self, partition: Partition, follower: int) -> bool:
        """Whether a follower that has caught up is alive, and not kept out for a slow disk."""
        return self.is_alive(follower) and not (self.slow_disks and self.slow_disks.keeps_out(partition, follower))

    def is_alive(self, broker_id: int) -> bool:
        return self.metadata_cache.is_alive(broker_id)

    def create_log(self, tp: TopicPartition, topic_id: bytes, *, is_new: bool, is_future: bool) -> PartitionLog:
        """Open or make the log of a partition; its high watermark starts from the checkpoint of its directory."""
        log = self.log_manager.get_or_create_log(
            tp, is_new=is_new, is_future=is_future, topic_id=None if topic_id == ZERO_UUID else topic_id
        )
        log.offsets.update_high_watermark(self.high_watermarks.initial(log, tp))
        return log

    def initial_fetch_offset(self, log: PartitionLog) -> int:
        """Where a new follower starts: its log end if leader epochs can correct it, else the high watermark."""
        if log.latest_epoch is not None:
            return int(log.log_end_offset)
        return int(log.high_watermark)

    def add_partition(self, tp: TopicPartition) -> Partition:
        """Make the slot of a partition that is new here. Call under the state change lock."""
        partition = Partition(tp, self)
        partition.replica.take(self.doubts.take(tp))
        self.partitions.put(tp, partition)
        self._partition_metrics.add(partition)
        return partition

    def mark_offline(self, tp: TopicPartition) -> None:
        """Mark a partition as offline, because its log directory has failed. Call under the state change lock."""
        self.partitions.put(tp, OFFLINE)
        self._partition_metrics.remove(tp)

    def remove_partition(self, tp: TopicPartition) -> None:
        """Forget a partition that is deleted here. Call under the state change lock."""
        self.log_dir_moves.stop([tp])
        self.doubts.take(tp)
        slot = self.partitions.remove(tp)
        self.log_manager.env.written_ns.pop(tp, None)
        self._partition_metrics.remove(tp)
        self.metrics.remove_partition(tp)
        if isinstance(slot, Partition):
            slot.clear()

    def forget_topics(self, topics: set[str]) -> None:
        """Drop what is kept of those of `topics` that have no partition here any more.

        The throttle of a topic that is elsewhere stays: a replica may come back before its configs change again.
        """
        for topic in topics:
            if self.partitions.has_topic(topic):
                continue
            self.metrics.remove_topic(topic)
            if self.metadata_cache.partition_count(topic) is None:
                self.traffic.throttles.forget(topic)

    def handle_log_dir_failure(self, directory: str) -> None:
        """Take the partitions of a failed directory offline; they stay so until the broker restarts."""
        failed: list[TopicPartition] = []

        def wake_waiting() -> None:
            logger.error("%d partitions are offline because log directory %s failed", len(failed), directory)
            for tp in failed:
                self.delayed.check_produce_and_fetch(tp)

        with self.partitions.state_change_lock:
            work = partial(self._take_offline, directory, failed)
            is_done = self.disks[directory].submit(Lane.CHANGE, work, then=wake_waiting)
        if is_done:
            wake_waiting()
        else:
            self.partitions.availability.fence_appends(hosted_in(self.partitions, self.disks[directory]))

    def _take_offline(self, directory: str, failed: list[TopicPartition]) -> None:
        for partition in self.partitions.online():
            log = partition.log
            if partition.future_log is None and (log is None or log.parent_dir != directory) and partition.log is log:
                continue  # without its lock, which another directory may keep
            # One look at both logs: they may be about to change places.
            with partition.lock:
                log, future = partition.log, partition.future_log
                if log is not None and log.parent_dir == directory:
                    failed.append(partition.topic_partition)
                    partition.clear()
                elif future is not None and future.parent_dir == directory:
                    future_log.give_up(partition, self.log_manager, delete=False)
        self.log_dir_moves.stop(failed)
        self.fetchers.remove(failed)
        for tp in failed:
            self.mark_offline(tp)
        self.log_manager.handle_log_dir_failure(directory)

    def on_topic_config(self, topic: str, overrides: Mapping[str, str]) -> None:
        """Apply a topic's changed overrides to its throttles and partitions. The log manager has them already."""
        self.traffic.throttles.on_topic_config(topic, overrides)
        for number in range(self.metadata_cache.partition_count(topic) or 0):
            partition = self.partitions.get(TopicPartition(topic, number))
            if partition is not None:
                when_free(partition, partial(self._on_min_isr, partition))

    def _on_min_isr(self, partition: Partition) -> None:
        partition.recheck_high_watermark()  # a lower min.insync.replicas sets it free
        release_eligible(partition)
        if partition.is_leader:
            self.report(partition)  # with min.insync.replicas, by which the controller keeps eligible replicas

    def on_broker_config(self) -> None:
        """Apply the broker's changed dynamic configs to the throttles and the moves between directories."""
        self.traffic.throttles.on_broker_config()
        self.log_dir_moves.on_broker_config()

    def log_topic_id(self, tp: TopicPartition) -> bytes | None:
        """The topic id that an existing log on disk was written under."""
        log = self.log_manager.get_log(tp)
        return None if log is None else log.topic_id

    # ------------------------------------------------------------------ append

    def append_records(
        self,
        timeout_ms: int,
        required_acks: int,
        entries: Mapping[TopicPartition, Any],
        origin: AppendOrigin,
        callback: Callable[[dict[TopicPartition, AppendResult]], None],
        internal_topics_allowed: bool = False,
        guards: Mapping[TopicPartition, VerificationGuard] | None = None,
    ) -> None:
        """Check records and pass them to the appender as one `Write`. `callback` gets its final results."""
        appender, write = self.appender, Write(required_acks, timeout_ms)
        for tp, records in entries.items():
            place = Place(tp, self.partitions)
            if refusal := refusal_of(tp.topic, required_acks, internal_topics_allowed):
                write.fail(place, appender.refuse(tp, refusal, len(records)))
            else:
                write.batches[place] = place.check(records, origin)
        if guards:
            write.guards = {place: guards[place.tp] for place in write.batches if place.tp in guards}
        waits = appender.append((write,), origin)
        write.batches.clear()
        appender.await_replicas(
            (write,), waits, lambda _: callback({place.tp: write.result(place) for place in write.rows})
        )

    # ------------------------------------------------------------------ fetch

    def expect_followers(self, partitions: Sequence[Partition]) -> None:
        """This broker leads `partitions` anew: the waits of their followers end, whose next fetch begins with them."""
        for key in self.awaited.expect(partitions):
            self.delayed.check_fetches_of(key)

    # ------------------------------------------------------------------ deletes

    def delete_records(
        self, timeout_ms: int, offsets: Mapping[TopicPartition, int], callback: DeleteRecordsCallback
    ) -> None:
        """Raise log starts; answer when no later leader can undo that, or at the timeout."""
        results = delete_and_store(self.partitions, offsets)
        operation = DelayedDeleteRecords(
            timeout_ms, results, self.partitions, self.missed_starts, self.metrics, callback
        )
        self.delayed.delete_records.try_complete_else_watch(operation, list(offsets))
