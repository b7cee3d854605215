"""Compares the gaps between and before a log's segments with the other copies. The functions block.

| A gap, if the other copies have answered | Is |
|---|---|
| No copy has records there, or the log's own batches show compaction up to it | Left as it is |
| The log has shrunk since its clean stop, or no compaction could have left the gaps | Damage |
| Otherwise | Left as it is, with a warning |

If every copy has answered that the files of the first segments are gone, the log starts after them. That deletes
nothing: followers do not get such a start with their fetches, but ask for it, and files that return are set aside.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing

from odradek.broker.replication._repair.copies import UNREADABLE, Copies, Copy
from odradek.broker.replication._repair.peers import NO_ANSWER, Peers
from odradek.broker.replication._replica.remote_tier import remote_tier_of
from odradek.broker.replication.partition import Partition
from odradek.log.files._batch_scan import first_offset_of
from odradek.log.management._lacking_records import proves_loss
from odradek.log.management._splice import Batch, record_loss
from odradek.log.management.manager import LogManager
from odradek.log.partition._compacted import compacted_below
from odradek.log.partition._damage import change_gaps, damage_of, stored_from
from odradek.log.partition._missing import GAPS, Cause, overlaps
from odradek.log.partition.partition_log import PartitionLog

logger = logging.getLogger("broker.replication.repair")


def lacks_front(partition: Partition, log: PartitionLog) -> bool:
    """Whether first files are gone that no other rule deals with. Does not block."""
    if log.local_log_start_offset > log.log_start_offset and not log.notes.has_local_front:
        return False
    is_inherited = log.log_start_offset == log.notes.inherited_start and len(partition.assignment) > 1
    is_asked = (log.missing and damage_of(log)) or (partition.is_leader and not is_inherited)
    is_asked = is_asked or log.notes.has_local_front  # only the store can tell a follower that these are missing
    return bool(is_asked and partition.assignment) and stored_from(log) > log.recorded_start


def pass_lost_front(partition: Partition, log: PartitionLog, copies: Copies) -> None:
    """For a log that `lacks_front`. Raises `ApiError` if the store does not answer."""
    old = log.recorded_start
    start = min(stored_from(log), log.high_watermark, *(each.stored_from for each in copies.replicas))
    if copies.unreached or not (log.config.remote_storage_enable or log.env.may_expire(log.topic_partition)):
        return  # as for retention, the store may know the topic as tiered
    tier = partition.environment.remote_tier
    if start <= old or (log.config.remote_storage_enable and remote_tier_of(tier).has_records(log)):
        log.notes.has_local_front &= log.high_watermark < stored_from(log)
        return
    with partition.lock:
        log.pass_missing_files(start, "no copy has the earlier segments")
        partition.end_rests()
    log.store_start()
    if start > log.notes.inherited_start:
        logger.warning(
            "%s: the files of the offsets %d to %d are gone on every replica, so the log now starts at %d",
            log.topic_partition, old, start - 1, start,
        )  # fmt: skip


def awaits_start(partition: Partition, log: PartitionLog) -> bool:
    """Whether a follower lacks first files, or has lacked some, that its leader may have passed. Does not block."""
    if partition.is_leader or partition.leader_id not in partition.assignment:
        return False
    return log.notes.missing_below > log.recorded_start or _follows_without_front(partition, log)


def _follows_without_front(partition: Partition, log: PartitionLog) -> bool:
    is_unexplained = log.recorded_start < log.log_start_offset != log.notes.inherited_start
    return (is_unexplained and stored_from(log) > log.recorded_start) or lacks_front(partition, log)


def follow_start(partition: Partition, log: PartitionLog, peers: Peers) -> None:
    """For a log that `awaits_start`. The question is stored, since the files may return before there is an answer."""
    notes, leader = log.notes, partition.leader_id
    if _follows_without_front(partition, log):
        notes.missing_below = max(notes.missing_below, stored_from(log))
        log.store_start()
    try:
        summary = None if leader is None else peers.summary(partition, leader)
    except NO_ANSWER:
        return
    with partition.lock:
        for passed in () if summary is None else summary.passed:
            if log.deleted_below < passed.start or log.high_watermark < passed.end:
                return  # a fetch has yet to tell what was deleted, or committed
            log.pass_missing_files(passed.end, "the leader has found no copy of the earlier segments")
        if not _follows_without_front(partition, log):
            notes.missing_below = 0
    log.store_start()


def compare_gaps(logs: LogManager, log: PartitionLog, copies: Copies) -> None:
    held: dict[range, Copy] = {}
    undecided = []
    for gap in log.missing.of(*GAPS):
        offsets = range(max(gap.start, log.local_log_start_offset), min(gap.stop, log.log_end_offset))
        answers = [_has_records(copy, offsets) for copy in copies.all] if offsets else []
        if any(answers):
            held[offsets] = copies.all[answers.index(True)]
        elif offsets and (copies.unreached or None in answers[: len(copies.replicas)]):
            undecided.append(gap)
    if held:
        for gap in held if log.missing.of(Cause.SHRUNK) else _lost(logs, log, copies, held):
            record_loss(log, gap.start)
    change_gaps(log, lambda known: (each for each in known if each.cause not in GAPS or each.offsets in undecided))


def _lost(logs: LogManager, log: PartitionLog, copies: Copies, held: dict[range, Copy]) -> Sequence[range]:
    start = compacted_below(log, logs.first_dirty_offset(log), reads=True)
    gaps = [gap for gap in held if gap.start >= start]

    def theirs() -> Iterator[Batch]:
        for gap in gaps:
            yield from copies.fetch(gap, [held[gap], *copies.all], is_compacted=True)

    if not gaps or proves_loss(log, start, gaps, theirs):
        return gaps
    logger.warning(
        "%s: %s has records at the offsets %d to %d, and this replica has none; compaction may have removed them, so "
        "the log stays as it is",
        log.topic_partition, held[gaps[0]].name, gaps[0].start, gaps[0].stop - 1,
    )  # fmt: skip
    return ()


def _has_records(copy: Copy, offsets: range) -> bool | None:
    """None if it does not tell. One that is damaged there may have had some."""
    if overlaps(offsets, copy.damage):
        return True
    try:
        with closing(copy.read(offsets)) as batches:
            return first_offset_of(next(batches)) < offsets.stop
    except (*UNREADABLE, StopIteration):
        return None
