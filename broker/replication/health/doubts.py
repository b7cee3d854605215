"""Which logs a starting broker can vouch for: those that are as the clean stop of its last registration left them."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.replication.health.last_run import Resumed
from odradek.broker.replication.log_dirs.high_watermarks import HighWatermarkCheckpoints
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.replica.events import Started
from odradek.broker.replication.replica.history import stored_history
from odradek.broker.replication.replica.state import lasting_doubt
from odradek.log.cleaner.compacted import compacted_below
from odradek.log.errors import StorageError
from odradek.log.integrity.inspection import gaps_between
from odradek.log.management.manager import LogManager
from odradek.log.partition.damage import change_gaps
from odradek.log.partition.missing import LossCause, Missing, overlaps
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start.events import Inherited
from odradek.log.recovery.last_run import (
    StoppedLog,
    are_all_of_run,
    logs_of_run,
    read_clean_stop,
    read_losses,
    write_clean_stop,
    write_losses,
    write_run,
)
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.replica_tags import Doubt, History
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.plurals import counted, first_few

logger = logging.getLogger("broker.replication.health.doubts")

_NAMED = 10


class Doubts:
    """Holds what a start has found until the partitions have slots, and stores what the next start must know."""

    def __init__(self, logs: LogManager, partitions: Partitions) -> None:
        self._logs = logs
        self._partitions = partitions
        self._pending: dict[TopicPartition, Doubt] = {}
        self._histories: dict[TopicPartition, History] = {}
        self._storing = {path: TracedLock() for path in logs.log_dirs}
        self._stored_losses: dict[str, set[TopicPartition]] = {}
        self._broker_epoch = -1
        self._follows_other_release = False
        self._stored_runs: dict[str, tuple[int, dict[TopicPartition, bytes]]] = {}
        self._reassigned: dict[TopicPartition, bytes] = {}
        """The logs that this run has deleted for a reassignment, which a restore of ZooKeeper can take back."""

    def load(self, high_watermarks: HighWatermarkCheckpoints, resumed: Resumed, snapshot: MetadataSnapshot) -> None:
        """Work out the doubt about each of this broker's logs, before the first LeaderAndIsr.

        `snapshot` has the partitions that existed when this broker registered.
        """
        logs = self._logs
        self._histories = {log.topic_partition: History.NEWER for log in resumed.newer}
        stopped = {path: read_clean_stop(path, resumed.last_zxid) for path in logs.live_log_dirs}
        self._stored_losses = {path: read_losses(path) for path in logs.live_log_dirs}
        self._broker_epoch = resumed.broker_epoch
        has_same_disks = are_all_of_run(logs.live_log_dirs, resumed.last_epoch)
        had_logs = _had_logs(logs.live_log_dirs, high_watermarks, snapshot).union(*self._stored_losses.values())
        for topic, partitions in snapshot.topics.items():
            for number, metadata in partitions.items():
                tp = TopicPartition(topic, number)
                if logs.broker_id not in metadata.replicas:
                    continue
                if not has_same_disks or tp in had_logs:
                    self._pending[tp] = Doubt.LOST
                elif len(metadata.replicas) > 1:  # the last run may have ended before it created a new partition's log
                    self._pending[tp] = Doubt.UNSURE
        self._follows_other_release = resumed.last_zxid is None
        for log in (each for each in logs.all_logs() if not each.is_future):
            self.judge(log, high_watermarks, snapshot, stopped.get(log.parent_dir, {}).get(log.topic_partition))
        for tp in logs.loading.waiting():
            self._pending[tp] = Doubt.LOST if self._has_stored_loss(tp) else Doubt.UNSURE
        for tp, end in logs.incomplete.ends.items():
            if end.synced or tp in logs.incomplete.held:  # a high watermark alone may be an earlier topic's
                self._pending[tp] = Doubt.LOST
        for path in logs.live_log_dirs:
            self.store_losses(path)
        _log_doubts({tp: doubt for tp, doubt in self._pending.items() if _is_replicated(snapshot, tp)})

    def judge(
        self,
        log: PartitionLog,
        high_watermarks: HighWatermarkCheckpoints,
        snapshot: MetadataSnapshot,
        was: StoppedLog | None = None,
    ) -> None:
        """Work out the doubt about a log that has just been loaded. `was` is what a clean stop has recorded of it."""
        tp = log.topic_partition
        doubt = _doubt_of(log, was, high_watermarks.initial(log, tp))
        log.losses.is_shortened = False  # the doubt stands for it from now on
        if self._has_stored_loss(tp):
            doubt = Doubt.LOST
        self._pending[tp] = doubt
        with suppress(StorageError):  # reported: its directory goes offline
            if history := stored_history(log):
                self._histories[tp] = history
            if self._follows_other_release and not log.config.remote_storage_enable:  # its manifest has the start
                _inherit_start(log)
        if doubt and _is_replicated(snapshot, tp):
            self._note_gaps(log, has_shrunk=was is not None and was.is_larger_than(log))
        log.notes.as_loaded = None

    def _has_stored_loss(self, tp: TopicPartition) -> bool:
        return any(tp in lost for lost in self._stored_losses.values())

    def _note_gaps(self, log: PartitionLog, *, has_shrunk: bool) -> None:
        """Note the gaps between segments that no recorded compaction explains, or all if the log `has_shrunk`.

        That means that bytes have gone since a clean stop.
        """
        with suppress(StorageError):  # reported: its directory goes offline
            if gaps := log.access.reading(lambda: gaps_between(log.local.segments, log.local_log_start_offset)):
                start = 0 if has_shrunk else compacted_below(log, self._logs.first_dirty_offset(log), reads=False)
                cause, damage = (
                    LossCause.SHRUNK if has_shrunk else LossCause.UNEXPLAINED,
                    log.losses.missing.of(LossCause.DAMAGE),
                )
                found = [Missing(cause, gap) for gap in gaps if gap.start >= start and not overlaps(gap, damage)]
                change_gaps(log, lambda known: (*known, *found))

    def note_registration(self, broker_epoch: int) -> None:
        """Record the run again under a new broker epoch, which the broker has got after its session expired."""
        self._broker_epoch = broker_epoch
        for path in self._logs.live_log_dirs:
            self._logs.env.schedule_in(path, "record-of-run", partial(self.store_losses, path))

    def take(self, tp: TopicPartition) -> Started:
        """Remove and return what the start has found about a partition.

        Call it under the state change lock, when the partition gets its slot or is deleted.
        """
        self._reassigned.pop(tp, None)
        return Started(self._pending.pop(tp, Doubt.NONE), self._histories.pop(tp, History.OWN))

    def note_reassigned(self, tp: TopicPartition) -> None:
        """Remember that the partition has had a log here. Call it under the state change lock, after `take`.

        The log must not have been deleted yet.
        """
        self._reassigned[tp] = ((log := self._logs.get_log(tp)) and log.topic_id) or b""

    def is_stored_loss_over(self, tp: TopicPartition) -> bool:
        return self._has_stored_loss(tp) and self._doubt_now(tp) is not Doubt.LOST

    def store_losses(self, path: str) -> None:
        """Write the known losses, and the record of this run, to a log directory.

        Every log directory keeps all known losses: after a crash, a new log would look merely unsure.

        The record of the run follows them, since it makes the next start rely on them.
        """
        with self._storing[path]:
            with self._partitions.state_change_lock:
                online = self._partitions.online()
                known = self._pending | {each.topic_partition: lasting_doubt(each.replica.state) for each in online}
                waiting = dict.fromkeys(self._logs.loading.waiting(path), b"")
                logs = (log for log in self._logs.all_logs() if log.parent_dir == path)
                had = self._reassigned | waiting | {log.topic_partition: log.topic_id or b"" for log in logs}
            lost = {tp for tp, doubt in known.items() if doubt is Doubt.LOST}
            if path not in self._stored_losses or path not in self._logs.live_log_dirs:
                return
            try:
                if self._stored_losses[path] != lost:
                    write_losses(path, lost)
                    self._stored_losses[path] = lost
            except OSError as error:
                self._logs.report_failure(path, f"recording which logs have lost records: {error}")
                return
            if self._stored_runs.get(path) != (run := (self._broker_epoch, had)):
                with suppress(OSError):  # without the record, the next start takes every absent log for lost
                    write_run(path, run[0], len(self._logs.log_dirs), had)
                    self._stored_runs[path] = run

    def store(self, broker_epoch: int, directory: str, closed: Iterable[PartitionLog]) -> None:
        """Record the clean stop of a log directory, with the doubt about each closed log. Raises `OSError`."""
        doubts = {log: self._doubt_now(log.topic_partition) for log in closed if not log.is_future}
        write_clean_stop(directory, broker_epoch, doubts)

    def _doubt_now(self, tp: TopicPartition) -> Doubt:
        partition = self._partitions.get(tp)
        return self._pending.get(tp, Doubt.UNSURE) if partition is None else lasting_doubt(partition.replica.state)


def _had_logs(
    paths: Iterable[str], high_watermarks: HighWatermarkCheckpoints, snapshot: MetadataSnapshot
) -> set[TopicPartition]:
    """The partitions that the last run had logs of. That of a deleted topic says nothing of a new one of its name."""
    current, earlier = set[TopicPartition](), set[TopicPartition]()
    for path in paths:
        for tp, topic_id in logs_of_run(path).items():
            is_earlier = topic_id and topic_id != snapshot.topic_ids.get(tp.topic, topic_id)
            (earlier if is_earlier else current).add(tp)
    return current | (high_watermarks.found() - earlier)


def _inherit_start(log: PartitionLog) -> None:
    epochs, segments = log.leader_epoch_cache, log.local.segments
    first, cut = segments.first_base_offset or 0, epochs.loaded_start
    second = segments.higher(first)
    first_segment = range(first, log.log_end_offset if second is None else second.base_offset)
    is_inside_epoch = cut is not None and epochs.epoch_at(cut - 1) == epochs.epoch_at(cut)
    log.offsets.change_start(Inherited(first_segment, cut, is_inside_epoch))


def _doubt_of(log: PartitionLog, stopped: StoppedLog | None, high_watermark: int) -> Doubt:
    if log.losses.is_shortened or log.log_end_offset < high_watermark:
        return Doubt.LOST
    if stopped is None:
        return Doubt.UNSURE
    if stopped.describes(log):
        return Doubt(stopped.doubt)
    return Doubt.LOST if log.log_end_offset < stopped.end_offset or stopped.is_larger_than(log) else Doubt.UNSURE


def _is_replicated(snapshot: MetadataSnapshot, tp: TopicPartition) -> bool:
    metadata = snapshot.partition(*tp)
    return metadata is not None and len(metadata.replicas) > 1


def _log_doubts(doubts: Mapping[TopicPartition, Doubt]) -> None:
    until = "each leads only after it has caught up, or has been compared with the other replicas"
    if lost := sorted(tp for tp, doubt in doubts.items() if doubt is Doubt.LOST):
        names = first_few(lost, _NAMED)
        logger.warning("%s missing or incomplete (%s); %s", counted(len(lost), "log"), names, until)
    if unsure := sum(doubt is Doubt.UNSURE for doubt in doubts.values()):
        logger.info("%s not known to be as at a clean stop; %s", counted(unsure, "log"), until)
