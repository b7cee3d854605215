"""What this broker tells the controller about its replicas: in responses to LeaderAndIsr, and when it cannot wait."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from odradek.broker.replication.availability import is_free, when_free
from odradek.broker.replication.isr.alter_partition import Channel
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica.state import (
    OnlyCopy,
    awaits_controller,
    is_outdated_leader,
    must_describe_log,
    needs_epoch,
    resigns,
)
from odradek.log.errors import StorageError
from odradek.log.integrity.inspection import stored_epoch
from odradek.log.partition.damage import damage_of
from odradek.log.partition.missing import GAPS
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.alter_partition import AlterPartitionRequest, AlterPartitionResponse
from odradek.network.protocol.replica_tags import (
    Doubt,
    Drained,
    EpochStart,
    EpochWish,
    Handover,
    OutsideReplica,
    Report,
    Reports,
    StalledReplica,
    TopicMinIsr,
    tags_of,
)
from odradek.timer.scheduler import Scheduler

_EPOCHS = 8
_REPEAT_MS = 1_000


def reports_of(broker_epoch: int, asked: Iterable[Partition]) -> Reports:
    """Build the reports on these partitions for the controller. A healthy replica needs none."""
    reports, min_isrs = Reports(broker_epoch=broker_epoch), {}
    for partition in asked:
        log, state, (topic, number) = partition.log, partition.replica.state, partition.topic_partition
        if log is not None:
            min_isrs[topic] = log.config.min_insync_replicas
        if needs_epoch(state):
            wish = EpochWish(topic=topic, partition=number, leader_epoch=state.told_epoch, wanted=state.wanted_epoch)
            reports.epochs.append(wish)
        if must_describe_log(state):
            with partition.lock:
                reports.replicas.append(_report(partition))
    reports.topics = [TopicMinIsr.of(topic, count) for topic, count in min_isrs.items()]
    return reports


def outside_replicas(partitions: Iterable[Partition]) -> list[OutsideReplica]:
    """List the replicas whose history keeps them out of the ISR, for `odradek cluster health`."""
    found = []
    for partition in partitions:
        history, tp = partition.replica.state.history, partition.topic_partition
        if history.stays_out and (log := partition.environment.log_manager.get_log(tp)) is not None:
            found.append(
                OutsideReplica(topic=tp.topic, partition=tp.partition, directory=log.directory, history=history)
            )
    return found


def add_reports(reports: Reports, more: Reports) -> None:
    reports.replicas += more.replicas
    reports.topics += more.topics
    reports.epochs += more.epochs


def _report(partition: Partition) -> Report:
    log, own, (topic, number) = partition.log, partition.replica.state, partition.topic_partition
    report = Report(topic=topic, partition=number, leader_epoch=own.told_epoch, doubt=Doubt.LOST)
    report.resigns, report.history = resigns(own), own.history
    if log is None:
        report.lacks_only_copy = partition.replica.state.only_copy is OnlyCopy.MISSING
        report.lacks_log = partition.replica.state.only_copy is OnlyCopy.UNDECIDED
        report.resigns |= report.lacks_log and own.is_in_isr
        return report
    start, end = log.log_start_offset, log.log_end_offset
    if (gap := log.losses.gap_offset) is not None and gap >= partition.environment.log_manager.first_dirty_offset(log):
        end = gap
    report.doubt, report.recorded_start, report.led_up_to = own.doubt, log.recorded_start, own.led_up_to
    report.missing_front = start - log.recorded_start
    report.missing_inside = sum(len(gap) for gap in log.losses.missing.of(*GAPS) if gap.stop <= end)
    report.missing_inside += sum(each.last_offset + 1 - each.first_offset for each in damage_of(log))
    # A log start offset raises the end and the high watermark, even if it is false.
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
    """The leader epoch at `offset`, or -1. The batch has the last word: the file of the epochs has no checksum."""
    with suppress(StorageError):
        if (stored := log.access.reading(lambda: stored_epoch(log.local.segments, offset))) is not None:
            return stored.epoch
    epoch = log.leader_epoch_cache.epoch_at(offset)
    return -1 if epoch is None else epoch


class Reporter:
    """Tells the controller the state of replicas, and repeats that until the controller has acted. Thread-safe.

    Reports travel in an AlterPartition request without partitions, one request at a time.
    """

    def __init__(self, broker_id: int, broker_epoch: Callable[[], int], channel: Channel, scheduler: Scheduler) -> None:
        self.is_heard = False
        """Whether the controller takes reports."""
        self.stalled: Callable[[], list[TopicPartition]] = list
        """The replicas that ask to leave their ISRs for a stalled disk."""
        self._broker_id = broker_id
        self._broker_epoch = broker_epoch
        self._channel = channel
        self._scheduler = scheduler
        self._lock = threading.Lock()
        self._due: dict[Partition, None] = {}
        self._repeated: dict[Partition, None] = {}
        self._stalled: list[TopicPartition] = []
        self._drained: list[Drained] = []
        self._in_flight = self._will_repeat = False
        self._is_handing_over = False  # lock-free: one request at a time sets it

    def hand_over(self, handovers: list[Handover]) -> None:
        """Ask the controller to move these leaderships, without blocking.

        Its callers repeat it, so it does nothing while a request is under way.
        """

        def request(_: int) -> AlterPartitionRequest:
            return self._carrying(Reports(broker_epoch=self._broker_epoch(), handovers=handovers))

        def on_response(_: AlterPartitionResponse) -> None:
            self._is_handing_over = False

        if handovers and self.is_heard and not self._is_handing_over:
            self._is_handing_over = True
            self._channel.send(ApiKey.ALTER_PARTITION, request, on_response)

    def report(self, *partitions: Partition) -> None:
        """Queue reports on these partitions for the controller, without blocking."""
        if self.is_heard:
            with self._lock:
                self._due.update(dict.fromkeys(partitions))
            self._maybe_send()

    def report_drained(self, drained: Drained) -> None:
        """Tell the controller the outcome of a drain, without blocking.

        This is not repeated, since the controller waits for it only briefly.
        """
        with self._lock:
            self._drained.append(drained)
        self._maybe_send()

    def report_stall(self) -> None:
        """Have a stalled directory reported, without blocking.

        Stalls are sent with the repetitions, so a second lies between two reports of one.
        """
        if not (self._will_repeat or self._in_flight):
            self._repeat()

    def _maybe_send(self) -> None:
        with self._lock:
            if self._in_flight or not (self._due or self._stalled or self._drained):
                return
            due, stalled, self._due, self._stalled, self._in_flight = self._due, self._stalled, {}, [], True
            drained, self._drained = self._drained, []
        request = partial(self._request, due, stalled, drained)
        self._channel.send(ApiKey.ALTER_PARTITION, lambda _: request(), lambda _: self._on_response(due))

    def _request(
        self, due: Iterable[Partition], stalled: list[TopicPartition], drained: list[Drained]
    ) -> AlterPartitionRequest:
        epoch, free = self._broker_epoch(), []
        for partition in due:
            if is_outdated_leader(partition.replica.state):
                continue  # its role is changing, and the response to that request has its report
            if is_free(partition):
                free.append(partition)
            else:  # the channel must stay free for the others
                when_free(partition, partial(self.report, partition))
        reports = reports_of(epoch, free)
        reports.stalled = [StalledReplica(topic=topic, partition=number) for topic, number in stalled]
        reports.drained = drained
        return self._carrying(reports)

    def _carrying(self, reports: Reports) -> AlterPartitionRequest:
        epoch = reports.broker_epoch
        return AlterPartitionRequest(broker_id=self._broker_id, broker_epoch=epoch, unknown_tags=tags_of(reports))

    def _on_response(self, sent: dict[Partition, None]) -> None:
        with self._lock:
            self._repeated |= sent
            is_scheduled, self._in_flight, self._will_repeat = self._will_repeat, False, True
        if not is_scheduled:
            self._scheduler.schedule_once("repeat-reports", self._repeat, _REPEAT_MS)
        self._maybe_send()

    def _repeat(self) -> None:
        stalled = self.stalled()
        with self._lock:
            sent, self._repeated, self._stalled, self._will_repeat = self._repeated, {}, stalled, False
        self.report(*(each for each in sent if awaits_controller(each.replica.state)))
