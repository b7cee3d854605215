"""Whether a follower gives up records when its leader's log differs, and whether it keeps their bytes.

| the leader                                                        | the follower                                  |
|-------------------------------------------------------------------|-----------------------------------------------|
| lacks records above the follower's high watermark                 | truncates                                     |
| the same, but may itself have lost committed records              | sets them aside, and truncates                |
| lacks committed records, and another replica can still take over  | keeps them, stops fetching and reports        |
| lacks committed records, and that is final                        | sets them aside, truncates and reports        |
| starts after the follower's end, by retention or DeleteRecords    | starts over                                   |
| starts after the follower's end without a record of why           | sets its log aside, and starts over           |
| has records before the follower's unrecorded start                | shows them again, or fetches the log again    |
| may have removed a tombstone or marker that the follower lacks    | sets its log aside, and starts over           |

It is final after an unclean election, under a controller that takes no reports, and once the leader has committed
other records at those offsets.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

from odradek.broker.replication._completeness import Dispute
from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.follower.truncation_target import truncation_target
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.partition._damage import suspect
from odradek.log.partition._inspection import stored_epoch
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records._stored_checks import is_complete
from odradek.log.records.batch import Buffer
from odradek.network.protocol._replica_tags import Doubt
from odradek.network.protocol.errors import ApiError

logger = logging.getLogger("broker.replication.follower.fetcher")


def is_questionable(log: PartitionLog) -> bool:
    """Whether the log may lack records before its start, which only a leader can tell."""
    return log.recorded_start < log.log_start_offset


@dataclass(frozen=True, slots=True)
class FollowerCuts:
    """Used under the fetcher's lock. Methods raise what `leader` and the log raise."""

    leader: LeaderEndpoint
    report: Callable[[Partition], None]
    on_set_aside: Callable[[int], None]
    """Gets the number of offsets that were given up although no retention or DeleteRecords asked for it."""

    def truncate(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        """Cut the log at `offset`; False if it keeps its records and waits for another leader."""
        tp, high_watermark = partition.topic_partition, log.high_watermark
        if max(offset, log.log_start_offset) >= high_watermark:
            self._cut_above_high_watermark(partition, log, offset)
            return True
        if self._disputes(partition, log, offset, leader_high_watermark):
            return False
        logger.error(
            "%s: truncating to %d, below the high watermark %d: leader %s lacks these committed records, so they are "
            "set aside in .salvaged files in %s",
            tp, offset, high_watermark, partition.leader_id, log.directory,
        )  # fmt: skip
        self._lose(partition)
        self.on_set_aside(log.log_end_offset - max(offset, log.log_start_offset))
        partition.truncate_to(offset, salvages=True)
        return True

    def _cut_above_high_watermark(self, partition: Partition, log: PartitionLog, offset: int) -> None:
        """A high watermark lags, after a crash by seconds. Only a complete leader shows that nothing was committed."""
        tp, end, own = partition.topic_partition, log.log_end_offset, partition._completeness
        count = end - max(offset, log.log_start_offset)
        is_unclean = own.guidance.unclean_epoch > (log.leader_epoch_cache.epoch_at(offset) or 0)
        is_proven = own.guidance.is_guarded and log.config.min_insync_replicas > 1
        salvages = count > 0 and (is_unclean or (own.doubt is not Doubt.NONE and not is_proven))
        if salvages:
            logger.warning(
                "%s: truncating from %d to %d; these records may have been committed, so they are set aside in "
                ".salvaged files in %s",
                tp, end, offset, log.directory,
            )  # fmt: skip
            if is_unclean:
                self.on_set_aside(count)
        elif offset < end:
            logger.info("%s: truncating from %d to %d", tp, end, offset)
        partition.truncate_to(offset, salvages=salvages)

    def _disputes(self, partition: Partition, log: PartitionLog, offset: int, leader_high_watermark: int) -> bool:
        own = partition._completeness
        epoch = log.leader_epoch_cache.epoch_at(log.high_watermark - 1) or 0
        if not own.guidance.is_guarded or own.guidance.unclean_epoch > epoch:
            return False
        offset = self.common_end(partition, log, offset)
        if leader_high_watermark > offset or partition.leader_id is None:
            return False
        with partition.lock:
            is_new, own.dispute = own.dispute is None, Dispute(partition.leader_id, offset)
        if is_new:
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
        """For a log whose latest leader epoch is above the leader's. True if that is taken for damage.

        No checksum covers a batch's epoch, and a start believes that of the last one. If no other batch has it, the
        scrub finds the batch contradicted by the earlier epoch, and the repair sets it aside.
        """
        cache = log.leader_epoch_cache
        with log.io(f"checking the last leader epoch of {log.topic_partition}"), log.lock:
            start = cache.entries[-1].start_offset
            if stored_epoch(log.local.segments, start) != (cache.latest_epoch, log.log_end_offset - 1):
                return False
            cache.truncate_from_end(start)
        suspect(log, start)
        return True

    def start_over(self, partition: Partition, log: PartitionLog, leader_start: int, recorded_start: int) -> None:
        """The leader's log starts after this one ends. `recorded_start` is negative unless it differs from that."""
        tp, end = partition.topic_partition, log.log_end_offset
        logger.warning(
            "%s: the leader's log start offset %d is above this replica's log end offset %d", tp, leader_start, end
        )
        if recorded_start >= 0 and max(recorded_start, log.local_log_start_offset) < end:
            logger.error("%s: the leader cannot show that these records were deleted, so they are set aside", tp)
            self.on_set_aside(end - max(recorded_start, log.local_log_start_offset))
            partition.truncate_fully_and_start_at(leader_start, salvages=True)
        else:
            partition.truncate_fully_and_start_at(leader_start)

    def restore(self, partition: Partition, log: PartitionLog, leader_start: int) -> bool:
        """For a log that `is_questionable`. False if it must not fetch yet, since it would then count as whole."""
        own = partition._completeness
        missing = self._missing_front(partition, log, leader_start)
        if missing is None:
            return True
        end = self.common_end(partition, log, log.log_end_offset)
        if max(end, log.log_start_offset) < log.high_watermark and self._disputes(partition, log, end, -1):
            return False
        if own.is_listed and not own.guidance.is_guarded:
            return True  # it could be elected before it has its records again
        self._lose(partition)
        if own.is_listed:
            return False
        logger.error(
            "%s: the records from offset %d to %d are missing; setting the log aside from there on, in .salvaged "
            "files in %s, and fetching it again",
            partition.topic_partition, missing.start, missing.stop - 1, log.directory,
        )  # fmt: skip
        partition.truncate_fully_and_start_at(missing.start, salvages=True)
        own.gaps = ()
        return True

    def may_miss_deletions(self, partition: Partition, log: PartitionLog, records: Buffer) -> bool:
        """Whether fetched records of a compacted log may lack a tombstone or marker for records that it has.

        Compaction waits for the replicas, but not for a tombstone that one has lost again, and not in Apache Kafka.
        The leader has then removed something here, and the last record of this log is older than tombstones get.
        """
        own = partition._completeness
        if log.log_end_offset <= log.log_start_offset:
            own.copied_from = partition.leader_id
        if own.copied_from == partition.leader_id or (own.doubt is Doubt.NONE and own.guidance.is_guarded):
            return False
        if is_complete(records, log.log_end_offset):
            return False
        last = next((each for each in reversed(log.local.segments) if each.size), log.active_segment)
        written_ms = log.reading(lambda: min(last.largest_timestamp, last.modified_ms))
        return log.env.clock.wall_ms() - written_ms >= log.config.delete_retention_ms

    def copy_again(self, partition: Partition, log: PartitionLog) -> bool:
        """For a log that `may_miss_deletions`. False if it has to leave the ISR first."""
        self._lose(partition)
        if partition._completeness.is_listed:
            return False
        logger.warning(
            "%s: the leader may have removed tombstones or transaction markers after offset %d; setting the log "
            "aside, in .salvaged files in %s, and fetching it again",
            partition.topic_partition, log.log_end_offset - 1, log.directory,
        )  # fmt: skip
        partition.truncate_fully_and_start_at(log.log_start_offset, salvages=True)
        partition._completeness.gaps = ()
        return True

    def _missing_front(self, partition: Partition, log: PartitionLog, leader_start: int) -> range | None:
        with partition.lock:
            if leader_start == log.log_start_offset == partition._completeness.inherited_start:
                log.maybe_increment_log_start_offset(leader_start, "another replica starts there too")
            is_raised_by_start = log.high_watermark == log.log_start_offset
            log.lower_unrecorded_start(leader_start)
            if is_raised_by_start:
                log.update_high_watermark(log.log_start_offset)
        start = log.log_start_offset
        if max(leader_start, log.recorded_start) >= start:
            return None
        if not self._is_expired(partition, log, leader_start):
            return range(leader_start, start)
        if log.env.is_config_current(partition.topic_partition, log.topic_id, log.config):
            log.maybe_increment_log_start_offset(start, "the records before it have expired")
        return None

    def _is_expired(self, partition: Partition, log: PartitionLog, leader_start: int) -> bool:
        """Whether retention would delete the leader's records before this log's start. Kafka records no starts."""
        config = log.config
        if not config.delete or config.remote_storage_enable:
            return False
        if 0 <= config.retention_bytes <= log.size:
            return True
        oldest = log.env.clock.wall_ms() - config.retention_ms
        if config.retention_ms < 0 or oldest < 0:
            return False
        # Retention goes by a segment's file where records have no timestamps, so finding no newer one proves nothing.
        first_dated, first_kept = (
            self.leader.offset(partition.topic_partition, each, partition.leader_epoch) for each in (0, oldest)
        )
        return first_dated == leader_start and first_kept >= log.log_start_offset

    def _lose(self, partition: Partition) -> None:
        with partition.lock:
            partition._completeness.lose()
        self.report(partition)
