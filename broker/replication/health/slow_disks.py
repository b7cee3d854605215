"""What a leader does about a disk whose syncs stay slow, its own or a follower's. It decides alone.

The *others* are the live members of the ISR without the slow replica. Nothing happens unless they satisfy
`min.insync.replicas`.

| The slow replica | if the others | then it |
|---|---|---|
| leads a partition that is being written | keep up, and sync four times as fast | hands over after a drain |
| is in the ISR of such a partition | keep up, and sync four times as fast | leaves the ISR |
| is outside the ISR | sync twice as fast | stays outside, and holds no write back |

A follower goes on copying outside the ISR. So its disk is still measured, and it can join as soon as it is needed.
A follower that sends no notice counts as quick (`follower/speed_notices.py`). Only the default syncs of followers are
timed, so the leader of a topic that sets `flush.messages` cannot compare itself with them, and stays.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection
from typing import Final

from odradek.broker.replication.availability import is_free
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.leader.isr_changes import maybe_shrink_isr
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.log.directory.sync_speed import SyncSpeed
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol.replica_tags import DiskNotice, Handover
from odradek.timer.clock import Clock
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.replication.health.slow_disks")

_LEAVING_RATIO: Final = 4
_STAYING_OUT_RATIO: Final = 2
"""It is lower, so that a disk near the limit does not come and go."""
_REVIEW_MS: Final = 250
_NOTICE_MS: Final = 30_000
"""A follower withdraws its notice itself, unless it has restarted. It cannot repeat it while it waits for a sync."""


class SlowDisks:
    """Takes replicas on slow disks out of their ISRs, and hands their leaderships over.

    Thread-safe. It has no work while no disk is slow.
    """

    def __init__(
        self,
        partitions: Partitions,
        reporter: Reporter,
        scheduler: Scheduler,
        clock: Clock,
    ) -> None:
        self._partitions = partitions
        self._reporter = reporter
        self._scheduler = scheduler
        self._clock = clock
        self._news = News(clock)
        self._notices: dict[int, tuple[SyncSpeed, int]] = {}
        """Each follower's last notice, and its time. Lock-free: it gets single operations."""
        self._ends: dict[Partition, int] = {}
        """The log end offsets of the leaders at the last review."""
        self._lock = threading.Lock()
        self._is_reviewing = False

    def take_notice(self, broker: int, notice: DiskNotice) -> None:
        """Note the speed of a follower's disk."""
        self._notices[broker] = SyncSpeed(notice.sync_ms, notice.is_slow), self._clock.monotonic_ms()
        if notice.is_slow:
            self.engage()

    def engage(self) -> None:
        """Review the partitions for as long as a disk is slow."""
        with self._lock:
            was_reviewing, self._is_reviewing = self._is_reviewing, True
        if not was_reviewing:
            self._scheduler.schedule_once("slow-disks", self._review)

    def keeps_out(self, partition: Partition, follower: int) -> bool:
        """Whether a follower outside the ISR is to stay there. Call it under the partition's lock."""
        if follower not in self._notices or (log := partition.log) is None:
            return False
        return bool(self._quicker(partition, log, follower, _STAYING_OUT_RATIO))

    def _quicker(self, partition: Partition, log: PartitionLog, slow: int, ratio: int) -> list[int]:
        """The others, if the replica's disk is slow, and they all sync `ratio` times as fast and suffice."""
        if not (own := self._speed(partition, log, slow)).is_slow:
            return []
        others = [each for each in partition.isr_state.isr if each != slow and partition.environment.is_alive(each)]
        if any(self._speed(partition, log, each).sync_ms * ratio > own.sync_ms for each in others):
            return []
        return others if partition.suffice(log, others) else []

    def _speed(self, partition: Partition, log: PartitionLog, broker: int) -> SyncSpeed:
        if broker == partition.environment.broker_id:
            return log.local.log_dir.sync_history.speed(self._clock.monotonic_ms())
        return self._notified(broker)

    def _notified(self, broker: int) -> SyncSpeed:
        speed, at_ms = self._notices.get(broker, (SyncSpeed(), 0))
        return speed if self._clock.monotonic_ms() - at_ms < _NOTICE_MS else SyncSpeed()

    def _review(self) -> None:
        try:
            earlier, self._ends = self._ends, {}
            found = (self._review_one(each, earlier.get(each)) for each in self._partitions.leaders())
            self._reporter.hand_over(list(filter(None, found)))
        finally:
            with self._lock:
                is_needed = self._is_reviewing = self._is_any_slow()
                if not is_needed:
                    self._ends = {}
            if is_needed:
                self._scheduler.schedule_once("slow-disks", self._review, _REVIEW_MS)

    def _is_any_slow(self) -> bool:
        now_ms, directories = self._clock.monotonic_ms(), self._partitions.availability.disks.directories
        own = (each.sync_history.speed(now_ms) for each in directories)
        return any(each.is_slow for each in (*own, *map(self._notified, list(self._notices))))

    def _review_one(self, partition: Partition, earlier_end: int | None) -> Handover | None:
        """Drop a slow follower from the ISR, or return the handover of a slow leader.

        Only writes show that the others are quick, and only they suffer. So an idle partition is left alone.
        """
        epoch, log = partition.leader_epoch, partition.leader_log()
        if log is None or not partition.remote_replicas:
            return None
        end = self._ends[partition] = log.log_end_offset
        if earlier_end is None or (end == earlier_end and log.high_watermark == end):
            return None
        for member in partition.isr_state.isr:
            is_own = member == partition.environment.broker_id
            if is_own and not log.config.syncs_by_default:
                continue
            others = self._quicker(partition, log, member, _LEAVING_RATIO)
            if not (others and _have_reached(partition, others, earlier_end)):
                continue
            if self._news.is_new(member):
                sync_ms = self._speed(partition, log, member).sync_ms
                logger.warning("the syncs of broker %d take %d ms, so its replicas leave their ISRs", member, sync_ms)
            if is_own:
                topic, number = partition.topic_partition
                return Handover(topic=topic, partition=number, leader_epoch=epoch, successors=others, must_drain=True)
            if is_free(partition):
                maybe_shrink_isr(partition, also=(member,))
        return None


def _have_reached(partition: Partition, members: Collection[int], offset: int) -> bool:
    """Whether those of the members that are followers have synced the log up to the offset."""
    followers = (partition.remote_replicas.get(each) for each in members if each != partition.environment.broker_id)
    return all(each is not None and each.log_end_offset >= offset for each in followers)
