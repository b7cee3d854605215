"""Whether a follower has missed a tombstone or transaction marker that compaction has since removed.

Compaction waits for the replicas, but not for one that has lost records or was unassigned, and not in Apache Kafka.

| The leader | A follower that is behind fetches the log again |
|---|---|
| Has recorded a removal after the follower's end | Yes |
| Cannot tell, and sends compacted records | If it has not appended for `delete.retention.ms` |

A log that began empty is a copy in progress, for which the cleaners wait. It goes on under any leader.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass

from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.peers import NO_ANSWER
from odradek.log.cleaner.compacted import Removals, change_removals, removals_of
from odradek.log.management.set_aside import superseding
from odradek.log.partition.notes import CatchUp
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import Buffer
from odradek.log.records.stored_checks import is_complete
from odradek.network.protocol.replica_tags import LogSummary

logger = logging.getLogger("broker.replication.follower.truncation.deletions")


@dataclass(frozen=True, slots=True)
class Deletions:
    """Finds out whether a follower has missed a removed tombstone or marker, and then copies the log again.

    Used under the fetcher's lock. Methods raise what `ask` and the log raise.
    """

    ask: Callable[[Partition, int], LogSummary | None]
    truncation: Truncation

    def are_missed(self, partition: Partition, log: PartitionLog, records: Buffer, high_watermark: int) -> bool:
        """Whether the follower may have missed a tombstone or marker that the leader has removed.

        Call it before `records` are appended that lie below the leader's `high_watermark`: no others are compacted.
        """
        end, way = log.log_end_offset, log.notes.catch_up
        if log.config.remote_storage_enable:  # it is not compacted any more, and its older records are shared
            return False
        is_empty = end <= log.log_start_offset
        is_first = way is None or is_empty or end >= way.until
        if way is None or is_first:
            way = log.notes.catch_up = CatchUp(high_watermark, is_copy=is_empty)
        way.until = high_watermark
        way.is_stale = way.is_stale or (not way.is_copy and _is_stale(partition, log, is_first))
        if way.asked_epoch != partition.leader_epoch:
            if is_first and not is_empty and is_complete(records, end):
                return False  # most catch up with this one fetch
            try:
                told = self.ask(partition, partition.leader_id or 0)
            except NO_ANSWER:
                if is_complete(records, end):
                    return False
                raise
            if _has_removed(partition, log, way, told):
                return True
            way.asked_epoch = partition.leader_epoch
        return way.is_stale and end < way.unknown_below and not is_complete(records, end)

    def copy_again(self, partition: Partition, log: PartitionLog) -> bool:
        """Set the log's records aside, to fetch them all again.

        Returns False if the replica has to leave the ISR first.
        """
        self.truncation.lose(partition)
        if partition.replica.state.is_in_isr:
            return False
        logger.warning(
            "%s: the leader may have removed tombstones or transaction markers after offset %d; fetching the log "
            "again, and keeping it in .salvaged files in %s until then",
            partition.topic_partition, log.log_end_offset - 1, log.directory,
        )  # fmt: skip
        with partition.lock, superseding(partition.log or log):
            partition.truncate_fully_and_start_at(log.log_start_offset, salvages=True)
        return True


def _has_removed(partition: Partition, log: PartitionLog, way: CatchUp, told: LogSummary | None) -> bool:
    """Whether the leader has removed a tombstone or marker that the follower lacks.

    If not, the follower takes over the leader's `Removals`.
    """
    end = log.log_end_offset
    if told is None or told.unknown_below < 0:
        theirs = Removals(unknown_below=way.until if log.config.compact else 0)
    else:
        theirs = Removals(told.removed_below, told.unknown_below, told.settled_below if way.is_copy else 0)
    is_empty = end <= log.log_start_offset
    found = removals_of(log, partition.environment.log_manager.first_dirty_offset(log))
    known = max(end, found.settled_below)
    if theirs.removed_below > known and not way.is_copy:
        return True
    way.unknown_below = theirs.unknown_below if theirs.unknown_below > known else 0
    if max(theirs) > end or (is_empty and any(found)):
        change_removals(log, found, lambda own: theirs if is_empty else own.joined(theirs))
    return False


def _is_stale(partition: Partition, log: PartitionLog, is_first: bool) -> bool:
    """Whether a log that cleaners may not have waited for was last written `delete.retention.ms` ago or earlier.

    Producers choose timestamps, so these count only for a replica in doubt: restored files may look new.
    """
    state = partition.replica.state
    if not state.doubt and state.guidance.is_guarded:
        return False  # every cleaner has waited for it
    last = next((each for each in reversed(log.local.segments) if each.size), log.active_segment)
    written_ms = log.access.reading(lambda: last.modified_ms)
    if is_first and state.doubt:
        written_ms = min(written_ms, log.access.reading(lambda: last.largest_timestamp))
    return log.env.clock.wall_ms() - written_ms >= log.config.delete_retention_ms
