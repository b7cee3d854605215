"""Compares the gaps between a log's segments with the other copies. The functions block.

| A gap, if the other copies have answered | Is |
|---|---|
| No copy has records there, or the log's own batches show compaction up to it | Left as it is |
| The log has shrunk since its clean stop, or no compaction could have left the gaps | Damage |
| Otherwise | Left as it is, with a warning |
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Sequence
from contextlib import closing

from odradek.broker.replication.repair.copies import UNREADABLE, Copies, Copy
from odradek.log.cleaner.compacted import compacted_below
from odradek.log.management.lacking_records import proves_loss
from odradek.log.management.manager import LogManager
from odradek.log.management.splice import Batch, record_loss
from odradek.log.partition.damage import change_gaps
from odradek.log.partition.missing import GAPS, Cause, overlaps
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.segments.batch_scan import first_offset_of

logger = logging.getLogger("broker.replication.repair")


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
