"""What a follower does whose leader epochs may not be its leader's: see `History`.

An epoch that both logs have proves nothing then, so the follower also compares its last batch of that epoch.

| the follower's log                                                | the follower                                  |
|-------------------------------------------------------------------|-----------------------------------------------|
| is `NEWER`, and continues the leader's                            | keeps it, and asks for a comparison of all    |
| is `NEWER`, and both go on; the leader's in no later epoch        | keeps it, and is `AHEAD`                      |
| is `FOREIGN`, but a copy of the leader's (`copies.py`)            | takes it for its own                          |
| is `AHEAD`, and no election has chosen since; or is `FOREIGN`     | keeps it, and stays out of the ISR            |
| has other batches than the leader's in the same epoch             | sets them aside, and truncates                |
| is `ADOPTED`, and no batch shows that it is this topic's          | disputes no leader, and sets aside instead    |
| otherwise                                                         | follows like any other (`decision.py`)        |
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from odradek.broker.replication.follower.truncation.decision import Truncation
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.history import ends_after
from odradek.broker.replication.results import EpochEndOffset
from odradek.log.integrity.inspection import stored_batch
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.stored_checks import shows_compaction
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.replica_tags import Doubt, History

ReadBatch = Callable[[Partition, int, int], object]
"""The batch that a broker has for an offset of a partition, or None."""
_LATEST = -1


def is_unproven(partition: Partition, log: PartitionLog) -> bool:
    """Whether `Histories.compare` has to see the log before it is fetched into."""
    return _needs_comparison(partition, log) or _may_hide_a_fork(partition, log)


def _needs_comparison(partition: Partition, log: PartitionLog) -> bool:
    """Whether the log must be compared with its leader's.

    That never happens on a cluster that has had neither a restore nor a directory from elsewhere.
    """
    return partition.replica.state.history is not History.OWN or _precedes_fork(partition, log)


def _may_hide_a_fork(partition: Partition, log: PartitionLog) -> bool:
    """Whether a log that has crashed ends in its leader's epoch.

    After an undeclared restore of ZooKeeper, the leader may have reused that epoch, and only a batch shows it.
    """
    state = partition.replica.state
    return state.doubt is not Doubt.NONE and state.guidance.is_guarded and log.latest_epoch == partition.leader_epoch


def _precedes_fork(partition: Partition, log: PartitionLog) -> bool:
    """Whether an election has since chosen among forked logs. The leader's then stands."""
    return log.latest_epoch is not None and log.latest_epoch < partition.replica.state.guidance.forked_epoch


@dataclass(frozen=True, slots=True)
class Histories:
    """Compares a follower's log with its leader's by their batches.

    Used under the fetcher's lock. Methods raise what the leader and the log raise.
    """

    read: ReadBatch
    truncation: Truncation

    def compare(self, partition: Partition, log: PartitionLog) -> bool:
        """Whether the follower may fetch. If not, it has disputed its leader, or its history says that it stays out."""
        if partition.replica.state.history is History.OWN and _may_hide_a_fork(partition, log):
            end = log.log_end_offset
            if end > log.log_start_offset and self._has_same_batch(partition, log, end - 1) is False:
                set_history(partition, History.NEWER)
        history, is_decided = partition.replica.state.history, _precedes_fork(partition, log)
        if history is History.FOREIGN or (history is History.AHEAD and not is_decided):
            return False
        if not _needs_comparison(partition, log):
            return True
        own_end = log.log_end_offset
        later = (each.start_offset for each in log.leader_epoch_cache.entries if each.epoch > partition.leader_epoch)
        by_epochs = self.truncation.common_end(partition, log, next(later, own_end))
        end, is_shown = self._shared_end(partition, log, by_epochs)
        if history is History.NEWER and end < own_end and not is_decided:
            leader_end = self.truncation.leader.offset(partition.topic_partition, _LATEST, partition.leader_epoch)
            if leader_end <= end and self.truncation.dispute(partition, log, end):
                return False
            if self._outranks(partition, log, leader_end):
                set_history(partition, History.AHEAD)
                self.truncation.report(partition)
                return False
        if end < by_epochs or (history is History.ADOPTED and not is_shown and end < log.high_watermark):
            self.truncation.give_up(partition, log, end)
        set_history(partition, History.OWN)
        return True

    def finds_reused_epoch(self, partition: Partition, log: PartitionLog, offset: int) -> bool:
        """Whether a truncation to `offset` would take committed records and leave differing ones.

        Only a restore of ZooKeeper explains that. The log is then `NEWER`, and has to be compared.
        """
        if not log.log_start_offset < offset < log.high_watermark:
            return False
        end = self.truncation.common_end(partition, log, offset)
        if end <= log.log_start_offset or self._has_same_batch(partition, log, end - 1) is not False:
            return False
        set_history(partition, History.NEWER)
        return True

    def _shared_end(self, partition: Partition, log: PartitionLog, end: int) -> tuple[int, bool]:
        """`end`, lowered past the epochs whose last batch differs; and whether a batch is known to be the same."""
        while end > 0:
            is_same = self._has_same_batch(partition, log, end - 1)
            if is_same is not False:
                return end, is_same is True
            start = max(
                (each.start_offset for each in log.leader_epoch_cache.entries if each.start_offset < end), default=0
            )
            end = self.truncation.common_end(partition, log, start) if start > log.log_start_offset else 0
        return 0, False

    def _has_same_batch(self, partition: Partition, log: PartitionLog, offset: int) -> bool | None:
        """Whether the leader has the same batch at `offset`.

        None if either log has none there as its producer sent it.
        """
        own = log.access.reading(lambda: stored_batch(log.local.segments, offset))
        if own is None or shows_compaction(own, min(offset, own.base_offset)):
            return None
        theirs = self.read(partition, partition.leader_id or 0, offset)
        if not isinstance(theirs, RecordBatch) or shows_compaction(theirs, min(offset, theirs.base_offset)):
            return None
        if not (own.record_count and theirs.record_count):
            return None  # the offsets were given up
        return (own.base_offset, own.crc) == (theirs.base_offset, theirs.crc)

    def _outranks(self, partition: Partition, log: PartitionLog, leader_end: int) -> bool:
        """Whether the leader has no record of a later epoch than the last one here."""
        tp, epoch = partition.topic_partition, partition.leader_epoch
        if ends_after(log, epoch):
            return True
        answer = self.truncation.leader.epoch_end_offsets({tp: (epoch, min(epoch, log.latest_epoch or 0))})[tp]
        if not isinstance(answer, EpochEndOffset):
            raise ApiError(answer)
        return answer.end_offset >= leader_end


def set_history(partition: Partition, history: History) -> None:
    partition.replica.take(events.HistoryFound(history))
    partition.tidy_marker()
