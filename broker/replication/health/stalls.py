"""What the replicas of a log directory do while it does not respond: `log/directory/` says when that is."""

from __future__ import annotations

import logging
from functools import partial
from typing import cast

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.log.directory.admission import CHECK_MS, GO, HUNG_MS, Use
from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.watch import DiskWatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.server.socket_server import SocketServer
from odradek.reporting.metrics import Metrics
from odradek.reporting.plurals import counted
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.replication.health.stalls")


def hosted_in(partitions: Partitions, directory: LogDir) -> list[TopicPartition]:
    """Its online partitions, and those that it has yet to create."""
    logs = (each.log for each in partitions.online())
    found = [log.topic_partition for log in logs if log is not None and log.parent_dir == directory.path]
    return found + cast("list[TopicPartition]", list(directory.late_keys))


def is_counted_on(partitions: Partitions, metadata: MetadataCache) -> bool:
    """Whether the controller still has a replica of a failed log directory as a leader, or in an ISR beside others."""
    me = metadata.broker_id
    for tp in list(partitions.slots):
        if partitions.is_offline(tp) or ((log := partitions.get_log(tp)) is not None and log.access.has_failed):
            known = metadata.partition_state(*tp)
            is_in_use = known is not None and (known.leader == me or (me in known.isr and len(known.isr) > 1))
            if known is not None and is_in_use and me not in known.offline_replicas:
                return True
    return False


def add_gauges(metrics: Metrics, directories: list[LogDir]) -> None:
    gauge = partial(metrics.gauge, "kafka.log", "LogManager")
    gauge("StalledLogDirectoryCount", lambda: sum(each.state.is_stalled for each in directories))
    for directory in directories:
        gauge("SlowestCallMs", partial(_dragging_ms, directory), logDirectory=directory.path)


def _dragging_ms(directory: LogDir) -> float:
    return directory.state.dragging_ms


def release_brokers(disks: DiskWatch, server: SocketServer) -> None:
    """Release the connections of other brokers that a hanging disk holds up.

    Before a stall, a broker loses its connection only for the sake of other directories; a follower, for a read.
    """
    states = [each.state for each in disks.directories]
    if any(each.is_stalled or (disks.has_several and each.hung_reads) for each in states):
        server.release_brokers(followers=True)
    elif disks.has_several and any(each.waited_ms >= HUNG_MS for each in states):
        server.release_brokers(followers=False)


class StalledReplicas:
    """Has the replicas of a stalled directory leave their ISRs.

    It listens to the `DiskWatch`, and takes no partition's lock, which a stuck call may have.
    """

    def __init__(
        self,
        partitions: Partitions,
        metadata: MetadataCache,
        delayed: DelayedOperations,
        scheduler: Scheduler,
        reporter: Reporter,
    ) -> None:
        self._partitions = partitions
        self._metadata = metadata
        self._delayed = delayed
        self._scheduler = scheduler
        self._reporter = reporter
        self._stalled_ms, self._is_logged = 0, False
        reporter.stalled = self._leaving

    def on_change(self) -> None:
        self._scheduler.schedule_once("check-waiting-requests", self._check_waiting)

    def on_check(self) -> None:
        if not any(each.state.is_stalled for each in self._partitions.availability.disks.directories):
            self._stalled_ms, self._is_logged = 0, False
            return
        if self._stalled_ms % 1_000 == 0:
            self._reporter.report_stall()
        self._stalled_ms += CHECK_MS

    def _check_waiting(self) -> None:
        """Check the waiting requests of all partitions.

        A stuck thread may have owed checks to other partitions, and a directory that is back has news.
        """
        for partition in self._partitions.online():
            partition.changes.announce()
        self._delayed.fetch.check(list(self._delayed.fetch.waiting))
        for partition in self._partitions.online():
            if self._delayed.is_watched(partition.topic_partition):
                self._delayed.fetch.check_and_complete(partition.topic_partition)
                if self._partitions.availability.admit(Use.READ, partition.topic_partition) is GO:
                    self._delayed.check_all(partition.topic_partition)

    def _leaving(self) -> list[TopicPartition]:
        """Return the stalled partitions that can leave their ISR, and fence their appends that are under way."""
        availability = self._partitions.availability
        stalled = [each for each in availability.disks.directories if each.state.is_stalled and self._reporter.is_heard]
        leaving = sorted(filter(self._can_leave, {tp for each in stalled for tp in hosted_in(self._partitions, each)}))
        if leaving:
            availability.fence_appends(leaving)
        if leaving and not self._is_logged:
            logger.warning("asking to leave the ISR of %s in a stalled directory", counted(len(leaving), "partition"))
            self._is_logged = True
        return leaving

    def _can_leave(self, tp: TopicPartition) -> bool:
        """Whether this broker is in the ISR beside another live one. The controller checks that again."""
        metadata = self._metadata
        known, me = metadata.partition_state(*tp), metadata.broker_id
        return known is not None and me in known.isr and any(metadata.is_alive(id_) for id_ in known.isr if id_ != me)
