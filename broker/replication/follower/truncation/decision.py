"""Whether a follower gives up the records that its leader lacks, and whether it keeps their bytes.

| the leader                                                        | the follower                                  |
|-------------------------------------------------------------------|-----------------------------------------------|
| lacks records above the follower's high watermark                 | truncates                                     |
| the same, but may itself have lost committed records              | sets them aside, and truncates                |
| the same, but they were acknowledged below `min.insync.replicas`  | sets them aside, truncates and reports        |
| lacks committed records, and another replica can still take over  | keeps them, stops fetching and reports        |
| lacks committed records, and that is final                        | sets them aside, truncates and reports        |

It is final after an unclean election, under a controller that takes no reports, and once the leader has committed
other records at those offsets.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from odradek.broker.replication.follower.followed import LeaderQueries
from odradek.broker.replication.follower.truncation.target import truncation_target
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.integrity.inspection import stored_epoch
from odradek.log.partition.damage import suspect
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.replica_tags import Doubt

logger = logging.getLogger("broker.replication.follower.truncation.decision")


def prepare_cuts(diverged: Iterable[tuple[Partition | None, int, EpochEndOffset]]) -> None:
    """Lower the checkpointed recovery points in one write, which each cut would otherwise make for itself.

    Each partition comes with its fetch offset and the leader's answer. Cuts that a replica may refuse are left out, and
    so are damaged logs, of which a recovery must not read more.
    """
    limits, logs = {}, None
    for partition, fetch_offset, leader in diverged:
        if partition is not None and (log := partition.log) is not None and not log.losses.damage:
            offset = truncation_target(log, fetch_offset, leader).offset
            if offset >= log.high_watermark:
                limits[log], logs = offset, partition.environment.log_manager
    if logs is not None:
        logs.maintenance.store_recovery_points(limits)


@dataclass(frozen=True, slots=True)
class Truncation:
    """Decides whether a follower's log is cut, and cuts it.

    Used under the fetcher's lock. Methods raise what `leader` and the log raise.
    """

    leader: LeaderQueries
    report: Callable[[Partition], None]
    on_set_aside: Callable[[int], None]
    """Gets the number of offsets that were given up although no retention or DeleteRecords asked for it."""

    def truncate(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        """Cut the log at `offset`; False if it keeps its records and waits for another leader."""
        if max(offset, log.log_start_offset) >= log.high_watermark:
            self._cut_above_high_watermark(partition, log, offset)
            return True
        if self.disputes(partition, log, offset, leader_high_watermark):
            return False
        self.give_up(partition, log, offset)
        return True

    def give_up(self, partition: Partition, log: PartitionLog, offset: int) -> None:
        """Set aside the records from `offset` on, which may have been committed."""
        logger.error(
            "%s: truncating to %d, with the high watermark at %d: leader %s lacks these committed records, so they are "
            "set aside in .salvaged files in %s",
            partition.topic_partition, offset, log.high_watermark, partition.leader_id, log.directory,
        )  # fmt: skip
        self.lose(partition)
        self.on_set_aside(log.log_end_offset - max(offset, log.log_start_offset))
        partition.truncate_to(offset, salvages=True, is_committed=True)

    def _cut_above_high_watermark(self, partition: Partition, log: PartitionLog, offset: int) -> None:
        """Cut records above the high watermark, and set them aside if they may have been acknowledged.

        A high watermark lags, after a crash by seconds. Only a complete leader shows that nothing was committed.
        """
        tp, end, own = partition.topic_partition, log.log_end_offset, partition.replica.state
        count = end - max(offset, log.log_start_offset)
        is_unclean = own.guidance.unclean_epoch > (log.leader_epoch_cache.epoch_at(offset) or 0)
        is_proven = own.guidance.is_guarded and partition.min_isr(log) > 1
        salvages = count > 0 and (is_unclean or (own.doubt is not Doubt.NONE and not is_proven))
        is_exposed = offset < partition.replica.acknowledged.exposed_end
        if count > 0 and is_exposed:
            logger.error(
                "%s: truncating from %d to %d: leader %s lacks these records, which were acknowledged below "
                "min.insync.replicas, so they are set aside in .salvaged files in %s",
                tp, end, offset, partition.leader_id, log.directory,
            )  # fmt: skip
            salvages = True
            self.on_set_aside(count)
        elif salvages:
            logger.warning(
                "%s: truncating from %d to %d; these records may have been committed, so they are set aside in "
                ".salvaged files in %s",
                tp, end, offset, log.directory,
            )  # fmt: skip
            if is_unclean:
                self.on_set_aside(count)
        elif offset < end:
            logger.info("%s: truncating from %d to %d", tp, end, offset)
        partition.truncate_to(offset, salvages=salvages, is_committed=salvages and (is_unclean or is_exposed))

    def disputes(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        own = partition.replica.state
        epoch = log.leader_epoch_cache.epoch_at(log.high_watermark - 1) or 0
        if not own.guidance.is_guarded or own.guidance.unclean_epoch > epoch:
            return False
        offset = self.common_end(partition, log, offset)
        return leader_high_watermark <= offset and self.dispute(partition, log, offset)

    def dispute(self, partition: Partition, log: PartitionLog, offset: int) -> bool:
        """Ask for another leader, since this one has no records from `offset` on. False if no controller would act."""
        own = partition.replica.state
        if not own.guidance.is_guarded or partition.leader_id is None:
            return False
        partition.replica.take(events.Disputes(partition.leader_id, offset))
        if own.dispute is None:
            logger.error(
                "%s: leader %d lacks the committed records from offset %d to %d; keeping them, and asking the "
                "controller for another leader",
                partition.topic_partition, partition.leader_id, offset, log.high_watermark - 1,
            )  # fmt: skip
        self.report(partition)
        return True

    def common_end(self, partition: Partition, log: PartitionLog, offset: int) -> int:
        """Where a truncation to `offset` and those that would follow it end, found without cutting anything."""
        tp = partition.topic_partition
        while offset > 0 and (epoch := log.leader_epoch_cache.epoch_at(offset - 1)) is not None:
            answer = self.leader.epoch_end_offsets({tp: (partition.leader_epoch, epoch)})[tp]
            if not isinstance(answer, EpochEndOffset):
                raise ApiError(answer)
            target = truncation_target(log, offset, answer).offset
            if target >= offset:
                break
            offset = target
        return offset

    def doubt_last_epoch(self, log: PartitionLog) -> bool:
        """Treat a last leader epoch above the leader's as damage if only one batch has it. Returns whether it did.

        No checksum covers a batch's epoch, and a start believes that of the last one. If no other batch has it, the
        scrub finds the batch contradicted by the earlier epoch, and the repair sets it aside.
        """
        cache = log.leader_epoch_cache
        with log.access.io(f"checking the last leader epoch of {log.topic_partition}"), log.lock:
            start = cache.entries[-1].start_offset
            if stored_epoch(log.local.segments, start) != (cache.latest_epoch, log.log_end_offset - 1):
                return False
            cache.truncate_from_end(start)
        suspect(log, start)
        return True

    def lose(self, partition: Partition) -> None:
        partition.replica.take(events.LostRecords())
        self.report(partition)
