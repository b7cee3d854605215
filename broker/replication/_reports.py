"""What this broker tells the controller about its replicas: in responses to LeaderAndIsr, and when it cannot wait."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from odradek.broker.replication._availability import is_free, when_free
from odradek.broker.replication.isr.alter_partition import Channel
from odradek.broker.replication.partition import Partition
from odradek.log.errors import StorageError
from odradek.log.partition._damage import damage_of
from odradek.log.partition._inspection import stored_epoch
from odradek.log.partition._missing import GAPS
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import (
    Doubt,
    EpochStart,
    EpochWish,
    Report,
    Reports,
    StalledReplica,
    TopicMinIsr,
    tags_of,
)
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.alter_partition import AlterPartitionRequest

_EPOCHS = 8


def reports_of(broker_epoch: int, asked: Iterable[tuple[Partition, int]]) -> Reports:
    """For partitions, each with the leader epoch that the controller knows. A healthy one needs no report."""
    reports, min_isrs = Reports(broker_epoch=broker_epoch), {}
    for partition, leader_epoch in asked:
        log, own = partition.log, partition._completeness
        if log is not None:
            min_isrs[partition.topic_partition.topic] = log.config.min_insync_replicas
        if own.wanted_epoch > leader_epoch and partition.is_leader:
            topic, number = partition.topic_partition
            reports.epochs.append(
                EpochWish(topic=topic, partition=number, leader_epoch=leader_epoch, wanted=own.wanted_epoch)
            )
        is_leaderless = partition.leader_id is None or partition.leader_id < 0
        if is_leaderless or own.dispute is not None or own.resigns or (own.doubt and own.guidance.has_eligible):
            with partition.lock:
                reports.replicas.append(_report(partition, leader_epoch))
    reports.topics = [TopicMinIsr(topic=topic, min_isr=count) for topic, count in min_isrs.items()]
    return reports


def add_reports(reports: Reports, more: Reports) -> None:
    reports.replicas += more.replicas
    reports.topics += more.topics
    reports.epochs += more.epochs


def _report(partition: Partition, leader_epoch: int) -> Report:
    log, own, (topic, number) = partition.log, partition._completeness, partition.topic_partition
    report = Report(topic=topic, partition=number, leader_epoch=leader_epoch, doubt=Doubt.LOST, resigns=own.resigns)
    if log is None:
        return report
    start, end = log.log_start_offset, log.log_end_offset
    if log.gap_offset is not None and log.gap_offset >= partition.environment.log_manager.first_dirty_offset(log):
        end = log.gap_offset
    report.doubt, report.recorded_start, report.led_up_to = own.doubt, log.recorded_start, own.led_up_to
    report.missing_front = start - log.recorded_start
    report.missing_inside = sum(len(gap) for gap in log.missing.of(*GAPS) if gap.stop <= end)
    report.missing_inside += sum(each.last_offset + 1 - each.first_offset for each in damage_of(log))
    # A log start offset raises the end and the high watermark, also if it is false.
    report.end_offset = end if end > start else log.recorded_start
    report.high_watermark = min(log.high_watermark, end) if log.high_watermark > start else log.recorded_start
    report.last_epoch = _epoch_at(log, end - 1) if end > start else -1
    report.epochs = [
        EpochStart(epoch=epoch, start_offset=at) for epoch, at in log.leader_epoch_cache.entries[-_EPOCHS:]
    ]
    if own.dispute is not None:
        report.disputed_leader, report.dispute_offset = own.dispute
    return report


def _epoch_at(log: PartitionLog, offset: int) -> int:
    """The batch has the last word: the file of the epochs has no checksum."""
    with suppress(StorageError):
        if (stored := log.reading(lambda: stored_epoch(log.local.segments, offset))) is not None:
            return stored.epoch
    epoch = log.leader_epoch_cache.epoch_at(offset)
    return -1 if epoch is None else epoch


class Reporter:
    """Sends reports in an AlterPartition request without partitions, one request at a time. Thread-safe.

    A report that a new controller misses is in the response to its first LeaderAndIsr.
    """

    def __init__(self, broker_id: int, broker_epoch: Callable[[], int], channel: Channel) -> None:
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._channel = channel
        self._lock = threading.Lock()
        self._due: dict[Partition, None] = {}
        self._made: list[Reports] = []
        self._stalled: list[TopicPartition] = []
        self._in_flight = False

    def forward(self, reports: Reports) -> None:
        """Send reports that have missed their response."""
        with self._lock:
            self._made.append(reports)
        self._maybe_send()

    def resign(self, stalled: list[TopicPartition]) -> None:
        """Does not block. Replaces the partitions of an earlier call that has not been sent."""
        with self._lock:
            self._stalled = stalled
        self._maybe_send()

    def report(self, partition: Partition) -> None:
        """Does not block. No doubt is sent to a controller that does not act on it."""
        own = partition._completeness
        if own.guidance.is_guarded or own.wanted_epoch > partition.leader_epoch:
            with self._lock:
                self._due[partition] = None
            self._maybe_send()

    def _maybe_send(self) -> None:
        with self._lock:
            if self._in_flight or not (self._due or self._made or self._stalled):
                return
            request = partial(self._request, self._due, self._made, self._stalled)
            self._due, self._made, self._stalled, self._in_flight = {}, [], [], True
        self._channel.send(ApiKey.ALTER_PARTITION, lambda _: request(), lambda _: self._on_response())

    def _request(
        self, due: Iterable[Partition], made: list[Reports], stalled: list[TopicPartition]
    ) -> AlterPartitionRequest:
        epoch, free = self._broker_epoch(), []
        for partition in due:
            if is_free(partition):
                free.append((partition, partition.leader_epoch))
            else:  # the channel must stay free for the resignation
                when_free(partition, partial(self.report, partition))
        reports = Reports(broker_epoch=epoch)
        for each in (*made, reports_of(epoch, free)):
            if each.broker_epoch == epoch:
                add_reports(reports, each)
        reports.stalled = [StalledReplica(topic=topic, partition=number) for topic, number in stalled]
        return AlterPartitionRequest(broker_id=self._broker_id, broker_epoch=epoch, unknown_tags=tags_of(reports))

    def _on_response(self) -> None:
        with self._lock:
            self._in_flight = False
        self._maybe_send()
