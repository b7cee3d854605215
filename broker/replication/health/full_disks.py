"""What a leader does about full disks, its own and its followers'. It decides alone, since it knows the ISR.

The *others* are the live members of the ISR that have room.

| The others satisfy `min.insync.replicas` | A full leader | A full follower | Producers |
|---|---|---|---|
| yes | hands over to one of them | pauses and leaves the ISR | are refused until the handover |
| no | stays | keeps copying what fits | are refused |

A full follower says so before it fetches (`follower/room.py`). So a follower that has fetched without a word has room,
or is of another release. A replica of a coordinator's topic is full only when its directory is exhausted, and even then
takes the essential records.

`Backlog` sees to it that what a follower must copy fits. A write beyond its limit meets a *shortage*, which passes.
Such a write waits, before any part of its request is appended: see `broker/requests/produce/holding.py`.
"""

from __future__ import annotations

import logging
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.availability import has_room, is_free
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.isr.remote_replica import RemoteReplica
from odradek.broker.replication.leader.isr_changes import maybe_shrink_isr
from odradek.broker.replication.leader_appender import DiskFullError, LeaderAppender
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.directory.space import Claim
from odradek.log.partition.leader_appends import Run, is_stored
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import RecordBatch
from odradek.log.records.traits import REFUSED
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.replica_tags import DiskNotice, Duties, Duty, FullReplica, Handover
from odradek.timer.clock import Clock
from odradek.timer.executor import Work
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.replication.health.full_disks")

_NOTICE_MS: Final = 2_500
"""A follower repeats its notice well within this time."""
_VERDICT_MS: Final = 20
"""Measuring visits every partition, so a backlog that was found too large counts as such for this long."""

_REVIEW_MS: Final = 200
_POLL_MS: Final = 10
_SETTLE_MS: Final = 600
"""Within this time, the followers that share a leader's full disk have said so too."""


class _Share(NamedTuple):
    size: int
    directory: str
    at_ms: int
    file_system: str


class _Measurement(NamedTuple):
    sizes: Counter[str]
    """By file system."""
    at_ms: int


class Backlog:
    """The bytes that this leader has yet to copy to followers with nearly full disks, and each one's share.

    Lock-free: `shares` gets single operations, and `_measured` is replaced as a whole.

    Producers can be further ahead of a follower than its reserve is large. If they were stopped only when it is full,
    the rest could never be committed. So each leader keeps its backlog within a share of what such a follower can still
    take. The backlog is one sum for each file system, which several followers may share.

    Threads that append at once may lose a part of `_added`, which only spares measurements. Each notice has the backlog
    measured again.
    """

    def __init__(self, partitions: Partitions, metadata: MetadataCache, clock: Clock) -> None:
        self.shares: dict[int, _Share] = {}
        """By follower."""
        self._partitions = partitions
        self._metadata = metadata
        self._clock = clock
        self._measured: _Measurement | None = None
        self._added = 0

    def take_notice(self, broker: int, notice: DiskNotice) -> None:
        """Set a follower's share from the spare bytes in its notice, or drop it if the follower has room.

        Every broker may lead, and one more share is left for what the notices report too late.

        Where followers share the leader's disk, as in a development cluster, it gets each record several times.
        """
        if notice.tightest_directory:
            disk = notice.file_system
            is_own = disk in self._partitions.availability.disks.reserves.file_systems().values()
            sharing = {broker, *(id_ for id_, each in self.shares.copy().items() if each.file_system == disk)}
            copies = 1 + len(sharing) if is_own else 1
            size = notice.spare_bytes // (len(self._metadata.snapshot.brokers) + 1) // copies
            self.shares[broker] = _Share(size, notice.tightest_directory, self._clock.monotonic_ms(), disk)
            self._measured = None
        else:
            self.shares.pop(broker, None)

    def expire(self) -> None:
        for broker, share in list(self.shares.items()):
            if self._clock.monotonic_ms() - share.at_ms > _NOTICE_MS:
                self.shares.pop(broker, None)

    def add(self, size: int) -> None:
        self._added += size

    def overtaxed(self, more: int) -> dict[int, str]:
        """The followers whose share the backlog exceeds with `more` bytes, each with its directory.

        The smallest share of a file system holds for all its followers, since one that has stalled reports too late.
        """
        shares, measured = self.shares.copy(), self._measured
        if measured is None or any(self._is_in_doubt(each, measured, more) for each in shares.values()):
            self._added = 0
            measured = self._measured = self._measure(shares)
        disks = {it.file_system for it in shares.values() if measured.sizes[it.file_system] + more > it.size}
        return {id_: it.directory for id_, it in shares.items() if it.file_system in disks}

    def _is_in_doubt(self, share: _Share, measured: _Measurement, more: int) -> bool:
        if (size := measured.sizes[share.file_system] + more) > share.size:
            return self._clock.monotonic_ms() - measured.at_ms >= _VERDICT_MS
        return size + self._added > share.size

    def _measure(self, shares: dict[int, _Share]) -> _Measurement:
        sizes = Counter[str]()
        for partition in self._partitions.leaders():
            if (log := partition.log) is not None and log.high_watermark < log.log_end_offset:
                lags: dict[str, int] = {}
                for broker in filter(shares.__contains__, partition.isr_state.isr):
                    if follower := partition.remote_replicas.get(broker):
                        disk = shares[broker].file_system
                        lags[disk] = max(lags.get(disk, 0), _bytes_from(log, follower.log_end_offset_metadata))
                sizes.update(lags)
        return _Measurement(sizes, self._clock.monotonic_ms())


def _bytes_from(log: PartitionLog, place: LogOffsetMetadata) -> int:
    if place.segment_base_offset < 0:
        return 0
    segments = log.local.segments.between(place.segment_base_offset, log.log_end_offset)
    return max(0, sum(each.size for each in segments) - place.relative_position)


class FullDisks:
    """Refuses appends, pauses followers and hands leaderships over while disks are full.

    Thread-safe. It has no work, and no part in an append, while no disk is near its reserve.
    """

    def __init__(
        self,
        partitions: Partitions,
        appender: LeaderAppender,
        metadata: MetadataCache,
        reporter: Reporter,
        scheduler: Scheduler,
        clock: Clock,
        is_essential: Callable[[str, RecordBatch], bool],
    ) -> None:
        """`is_essential` tells which batches of a coordinator's topic are never refused."""
        self._is_essential = is_essential
        self._partitions = partitions
        self._disks = partitions.availability.disks
        self._without_reserves = partitions.availability.without_reserves
        self._appender = appender
        self._metadata = metadata
        self._backlog = Backlog(partitions, metadata, clock)
        self._reporter = reporter
        self._scheduler = scheduler
        self._clock = clock
        self._refusals = News(clock)
        self._lock = threading.Lock()
        self._with_notices: dict[Partition, None] = {}
        self._waking: dict[Partition, Work] = {}
        self._full_since_ms: dict[tuple[str, bool], int] = {}
        """By the path of a directory, and by whether it is full for the coordinators' topics or for the others."""

    def engage(self) -> None:
        """Guard the appends and review the partitions, until that is no longer needed."""
        with self._lock:
            was_engaged, self._appender.guard = self._appender.guard is not None, self
        if not was_engaged:
            self._scheduler.schedule_once("full-disks", self._review, _REVIEW_MS)

    # ---- writes

    def refusals(self, partition: Partition, run: Run) -> dict[Any, DiskFullError]:
        """The errors, by sender, of the batches that a full disk keeps out. See `Guard`."""
        if (log := partition.leader_log()) is None:
            return {}
        topic, refusal = log.topic_partition.topic, self._refusal(partition, log)
        if refusal is None:
            self._backlog.add(sum(len(batch.data) for batch in run.batches.values()))
            return {}
        if run.origin is AppendOrigin.CLIENT:
            refused = [sender for sender, batch in run.batches.items() if not is_stored(log, batch)]
        elif topic in INTERNAL_TOPICS:
            intact = ((sender, batch) for sender, batch in run.batches.items() if not batch.traits & REFUSED)
            refused = [sender for sender, batch in intact if not self._is_essential(topic, RecordBatch(batch.data))]
        else:  # the markers of transactions
            refused = []
        if refused and self._refusals.is_new((refusal.message, topic in INTERNAL_TOPICS)):
            logger.warning("refusing %s: %s", "commits" if topic in INTERNAL_TOPICS else "producers", refusal)
        return dict.fromkeys(refused, refusal)

    def _refusal(self, partition: Partition, log: PartitionLog) -> DiskFullError | None:
        if not has_room(log) and not self._must_write_on(partition, log):
            return DiskFullError(partition.environment.broker_id, log.parent_dir)
        if partition in self._with_notices and not partition.suffice(log, _others(partition, log)):
            for follower in _live_followers(partition):
                if directory := follower.full_directory:
                    return DiskFullError(follower.broker_id, directory)
        return None

    def _must_write_on(self, partition: Partition, log: PartitionLog) -> bool:
        """Whether a full leader has to write on, since the others would suffice but it cannot hand over.

        Beside Apache Kafka, only the disk's failure lets the others lead.
        """
        can_hand_over = self._reporter.is_heard and not self._is_mixed(partition)
        others = _others(partition, log) - {partition.environment.broker_id}
        return not can_hand_over and partition.suffice(log, others)

    def shortage(self, partition: Partition, earlier_bytes: int, size: int) -> DiskFullError | None:
        """Why `size` more bytes would not fit, if they would not. See `Guard`."""
        log = partition.leader_log()
        if log is None or log.topic_partition.topic in INTERNAL_TOPICS or self._refusal(partition, log):
            return None
        # One write may reach into the reserve. Otherwise the directory would never become full, and never hand over.
        space, total = self._disks.reserves.space(log.parent_dir), earlier_bytes + size
        fits = space.allows(Claim.GROWTH, earlier_bytes) and space.allows(Claim.REWRITE, total)
        if not fits and not self._must_write_on(partition, log):
            return DiskFullError(partition.environment.broker_id, log.parent_dir)
        overtaxed = self._backlog.overtaxed(total) if partition.remote_replicas else {}
        if overtaxed and not partition.suffice(log, _others(partition, log).difference(overtaxed)):
            for broker in (each.broker_id for each in _live_followers(partition)):
                if broker in overtaxed and broker in partition.isr_state.isr:
                    return DiskFullError(broker, overtaxed[broker], "too full for more records than it has yet to copy")
        return None

    def has_room(self, partition: Partition, size: int, wake: Work) -> bool:
        """Whether `size` bytes fit now. See `Guard`. A shortage ends for many reasons, and is rare, so it is polled."""
        if self.shortage(partition, 0, size) is None:
            return True
        with self._lock:
            is_first, self._waking[partition] = not self._waking, wake
        if is_first:
            self._scheduler.schedule_once("full-disks-writes", self._wake_writes, _POLL_MS)
        return False

    def _wake_writes(self) -> None:
        with self._lock:
            waking, self._waking = self._waking, {}
        for wake in waking.values():
            wake()

    # ---- followers

    def take_notice(self, broker: int, notice: DiskNotice) -> Duties:
        """Tell a follower what each of its full replicas has to do."""
        self._backlog.take_notice(broker, notice)
        duties = Duties(duties=[self._take_notice(broker, each) for each in notice.replicas])
        self.engage()
        return duties

    def _take_notice(self, broker: int, full: FullReplica) -> Duty:
        with suppress(ApiError):
            partition = self._partitions.admitted(TopicPartition(full.topic, full.partition))
            with partition.lock:
                log = partition.local_log(full.leader_epoch, require_leader=True)
                follower = partition.follower(broker, full.leader_epoch)
                is_first = not follower.full_directory
                follower.full_directory, follower.full_at_ms = full.directory, self._clock.wall_ms()
                duty = _duty_of(partition, log, broker, full, is_first_notice=is_first)
                follower.is_paused = duty is Duty.PAUSE
                with self._lock:
                    self._with_notices[partition] = None
            if duty is Duty.PAUSE:
                maybe_shrink_isr(partition)
                partition.recheck_high_watermark()
            return duty
        return Duty.ASK_AGAIN

    def _review_notices(self, partition: Partition) -> None:
        """Drop the outdated notices of a partition's followers.

        A follower that keeps fetching without a notice has room again.
        """
        with partition.lock:
            log, now_ms = partition.leader_log(), self._clock.wall_ms()
            for follower in partition.remote_replicas.values():
                fetched_ms = max(follower.last_fetch_ms, follower.rest.fetched_ms if follower.rest else 0)
                if log is None or not fetched_ms - _NOTICE_MS <= follower.full_at_ms <= now_ms:
                    follower.full_directory, follower.is_paused = "", False
                elif follower.is_paused and follower.broker_id in partition.isr_state.isr:
                    follower.is_paused = _can_spare(partition, log, follower.broker_id)
            if not any(each.full_directory for each in partition.remote_replicas.values()):
                with self._lock:
                    del self._with_notices[partition]

    # ---- this broker

    def _review(self) -> None:
        try:
            for partition in filter(is_free, list(self._with_notices)):
                self._review_notices(partition)
            self._backlog.expire()
            self._forget_releases()
            self._hand_over()
        finally:
            with self._lock:
                if not (is_needed := self._disks.reserves.is_tight or bool(self._with_notices or self._backlog.shares)):
                    self._appender.guard = None
            if is_needed:
                self._scheduler.schedule_once("full-disks", self._review, _REVIEW_MS)

    def _forget_releases(self) -> None:
        """Forget that a broker runs a release without reserves, once it is down or no disk is tight.

        A broker may be upgraded while it is down, or while no notice is sent.
        """
        for broker in list(self._without_reserves):
            if not (self._disks.reserves.is_tight and self._metadata.is_alive(broker)):
                self._without_reserves.discard(broker)

    def _hand_over(self) -> None:
        now_ms = self._clock.monotonic_ms()
        full = [(path, False) for path in self._disks.reserves.full()]
        full += [(path, True) for path, _ in full if self._disks[path].state.is_exhausted]
        self._full_since_ms = {each: self._full_since_ms.get(each, now_ms) for each in full}
        if settled := {each for each, since_ms in self._full_since_ms.items() if now_ms - since_ms >= _SETTLE_MS}:
            handovers = (_handover(settled, each) for each in self._partitions.leaders() if not self._is_mixed(each))
            self._reporter.hand_over(list(filter(None, handovers)))

    def _is_mixed(self, partition: Partition) -> bool:
        """Whether a member of the ISR runs a release without reserves.

        A successor of another release would take this replica into the ISR again, to be elected once more.
        """
        return not self._without_reserves.isdisjoint(partition.isr_state.isr)


def _live_followers(partition: Partition) -> list[RemoteReplica]:
    """The partition's followers whose brokers are alive. Lock-free: `list` copies a dictionary's values in one step."""
    return [each for each in list(partition.remote_replicas.values()) if partition.environment.is_alive(each.broker_id)]


def _others(partition: Partition, log: PartitionLog, *, from_offset: int = -1) -> set[int]:
    """The live members of the ISR whose disks have room, including this broker.

    A follower counts if its log reaches `from_offset`. By default, so does one that has not fetched yet.
    """
    isr = partition.isr_state.isr
    members = (each for each in _live_followers(partition) if each.broker_id in isr and not each.full_directory)
    followers = {each.broker_id for each in members if each.log_end_offset >= from_offset}
    return {partition.environment.broker_id, *followers} if has_room(log) else followers


def _can_spare(partition: Partition, log: PartitionLog, broker: int) -> bool:
    """Whether the partition can commit without this follower, although others may be full too."""
    staying = {each.broker_id for each in _live_followers(partition) if not each.is_paused} - {broker}
    return partition.suffice(log, {partition.environment.broker_id, *staying.intersection(partition.isr_state.isr)})


def _duty_of(partition: Partition, log: PartitionLog, broker: int, full: FullReplica, *, is_first_notice: bool) -> Duty:
    """Decide whether a follower's full replica pauses, copies on or asks again.

    Until a new leader has heard from the other followers, a full one neither leaves the ISR nor joins it.
    """
    is_member = broker in partition.isr_state.maximal
    others = _others(partition, log, from_offset=0 if is_member else -1)
    if partition.suffice(log, others):
        return Duty.PAUSE
    if is_member:
        if not full.can_copy and _can_spare(partition, log, broker):
            return Duty.PAUSE
        # A full leader has the records too. If the others suffice with it, needier partitions get the reserve first.
        can_wait = is_first_notice and others and partition.suffice(log, {partition.environment.broker_id, *others})
        return Duty.ASK_AGAIN if can_wait else Duty.COPY
    if partition.is_under_min_isr:
        return Duty.COPY if full.can_copy else Duty.PAUSE
    return Duty.CATCH_UP if full.can_catch_up else Duty.PAUSE


def _handover(full: set[tuple[str, bool]], partition: Partition) -> Handover | None:
    """Return the handover of a partition whose leader's disk is full, if it has enough successors.

    A successor has the whole log, so that records with `acks=1` survive too.
    """
    epoch, log, (topic, number) = partition.leader_epoch, partition.leader_log(), partition.topic_partition
    if log is None or (log.parent_dir, topic in INTERNAL_TOPICS) not in full:
        return None
    successors = _others(partition, log, from_offset=log.log_end_offset)
    if partition.environment.broker_id in successors or not partition.suffice(log, successors):
        return None
    return Handover(topic=topic, partition=number, leader_epoch=epoch, successors=sorted(successors))
