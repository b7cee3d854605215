"""What a follower does when its log starts elsewhere than its leader's.

| the leader                                                        | the follower                                  |
|-------------------------------------------------------------------|-----------------------------------------------|
| starts after the follower's end, by retention or DeleteRecords    | starts over                                   |
| starts after the follower's end without a record of why           | sets its log aside, and starts over           |
| has records before the follower's unrecorded start                | shows them again, or has them repaired        |
"""

from __future__ import annotations

import logging
from dataclasses import dataclass

from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.partition import Partition
from odradek.log.management.splice import record_lost_front
from odradek.log.partition.damage import announce
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start.events import StartedOver

logger = logging.getLogger("broker.replication.follower.truncation.starts")


def is_questionable(log: PartitionLog) -> bool:
    """Whether the log may lack records before its start, which only a leader can tell."""
    return bool(log.start.hidden)


def epoch_to_compare(log: PartitionLog) -> int | None:
    """The leader epoch whose end the follower asks its leader for.

    A log whose records are all deleted may only know the epoch of that deletion. If it kept a start below which an
    unclean leader has written new records, it would delete them everywhere once it leads.
    """
    return log.start.last_epoch(log.log_end_offset) if log.latest_epoch is None else log.latest_epoch


@dataclass(frozen=True, slots=True)
class FollowerCuts:
    """Makes a follower's log start where its leader's does.

    Used under the fetcher's lock. Methods raise what the leader and the log raise.
    """

    truncation: Truncation

    def start_over(self, partition: Partition, log: PartitionLog, leader_start: int, recorded_start: int) -> None:
        """Empty the log and begin at the leader's start, which lies after this log's end.

        `recorded_start` is negative unless it differs from `leader_start`.
        """
        tp, end = partition.topic_partition, log.log_end_offset
        logger.warning(
            "%s: the leader's log start offset %d is above this replica's log end offset %d", tp, leader_start, end
        )
        recorded = leader_start if recorded_start < 0 else min(recorded_start, leader_start)
        if kept := log.start.overtaken(range(log.local.segments.first_base_offset or 0, end), recorded):
            logger.error("%s: the leader cannot show that these records were deleted, so they are set aside", tp)
            self.truncation.on_set_aside(len(kept))
            partition.truncate_fully_and_start_at(leader_start, salvages=True)
        else:
            partition.truncate_fully_and_start_at(leader_start)
        log = partition.log or log
        log.offsets.change_start(StartedOver(recorded, partition.leader_epoch))
        if is_questionable(log):
            announce(log)  # the leader may have passed missing files

    def restore(self, partition: Partition, log: PartitionLog, leader_start: int) -> bool:
        """Arrange for a log that `is_questionable` to get the leader's earlier records again.

        Returns False if it must not fetch yet, since it would then count as whole.
        """
        own = partition.replica.state
        missing = self._missing_front(partition, log, leader_start)
        if missing is None:
            return True
        end = self.truncation.common_end(partition, log, log.log_end_offset)
        if log.log_start_offset < end and not log.config.remote_storage_enable:
            record_lost_front(log, missing)
            return True
        # The log has nothing in common with the leader's, or gets its older records from the store.
        if max(end, log.log_start_offset) < log.high_watermark and self.truncation.disputes(partition, log, end, -1):
            return False
        if own.is_in_isr and not own.guidance.is_guarded:
            return True  # it could be elected before it has its records again
        self.truncation.lose(partition)
        if partition.replica.state.is_in_isr:
            return False
        logger.error(
            "%s: the records from offset %d to %d are missing; setting the log aside from there on, in .salvaged "
            "files in %s, and fetching it again",
            partition.topic_partition, missing.start, missing.stop - 1, log.directory,
        )  # fmt: skip
        partition.truncate_fully_and_start_at(missing.start, salvages=True)
        return True

    def _missing_front(self, partition: Partition, log: PartitionLog, leader_start: int) -> range | None:
        with partition.lock:
            is_raised_by_start = log.high_watermark == log.log_start_offset
            log.offsets.lower_unrecorded_start(leader_start)
            if is_raised_by_start:
                log.offsets.update_high_watermark(log.log_start_offset)
        if not (lacking := log.start.lacking(leader_start)):
            return None
        if not self._is_expired(partition, log, leader_start):
            return lacking
        tp, ask = partition.topic_partition, self.truncation.leader.followed.ask
        if ask(tp, log.env.is_config_current, tp, log.topic_id, log.config):  # it waits for ZooKeeper
            log.offsets.maybe_increment_log_start_offset(lacking.stop, "the records before it have expired")
        return None

    def _is_expired(self, partition: Partition, log: PartitionLog, leader_start: int) -> bool:
        """Whether retention would delete the leader's records before this log's start. Kafka records no starts."""
        config = log.config
        if not config.delete or config.remote_storage_enable:
            return False
        if 0 <= config.retention_bytes <= log.size:
            return True
        oldest = log.env.clock.wall_ms() - config.retention_ms
        if config.retention_ms < 0 or oldest < 0 or config.retains_from_arrival:  # only the leader knows the arrival
            return False
        # Retention goes by a segment's file where records have no timestamps, so finding no newer one proves nothing.
        leader, tp = self.truncation.leader, partition.topic_partition
        first_dated, first_kept = (leader.offset(tp, each, partition.leader_epoch) for each in (0, oldest))
        are_too_old = first_dated == leader_start and first_kept >= log.log_start_offset
        return are_too_old and not log.env.spares_expired(tp, log.topic_id)
