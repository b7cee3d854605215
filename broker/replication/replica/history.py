"""What a log's files say about its `History`. The functions raise `StorageError`."""

from __future__ import annotations

from odradek.log.integrity.inspection import proves_epoch_above
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery.history_mark import read_history_mark, store_history_mark
from odradek.network.protocol.replica_tags import History

_BY_REASON = {"adopted": History.ADOPTED, "ahead": History.AHEAD, "foreign": History.FOREIGN}
_REASONS = {history: reason for reason, history in _BY_REASON.items()}


def stored_history(log: PartitionLog) -> History:
    return _BY_REASON.get(read_history_mark(log) or "", History.OWN)


def store_history(log: PartitionLog, history: History) -> None:
    """Store the history in the log's `unproven-history` file.

    `NEWER` is not stored, since a start finds it by itself.
    """
    store_history_mark(log, _REASONS.get(history))


def ends_after(log: PartitionLog, leader_epoch: int) -> bool:
    """Whether the log has records of a later leader epoch."""
    if (log.latest_epoch or 0) <= leader_epoch:
        return False
    segments, end = log.local.segments, log.log_end_offset
    return log.access.reading(lambda: proves_epoch_above(segments, log.leader_epoch_cache, end, leader_epoch))


def history_at_adoption(log: PartitionLog, leader_epoch: int) -> History:
    """The history of a log with records and no topic id, when it takes the id of a partition in `leader_epoch`."""
    return History.FOREIGN if ends_after(log, leader_epoch) else History.ADOPTED
