"""What compaction has done to a log, whatever its `cleanup.policy` is now. The functions raise `StorageError`.

| Fact | Recorded in | A copy of the log |
|---|---|---|
| A segment is compacted | Its seal: by the cleaner, or by a check from what the batches show | Shows the same |
| How far tombstones and markers were removed | `removals.deleted` | Takes it from its source |

Apache Kafka and earlier releases, which would keep neither current, remove them.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from odradek.log.files.checkpoint import read_checked, write_checked
from odradek.log.files.seals import REMOVALS_FILE, UNKNOWN, read_seal
from odradek.log.integrity.inspection import gaps_between
from odradek.log.integrity.scrubbing import scrub_segment
from odradek.log.partition.missing import LossCause, overlaps
from odradek.log.partition.partition_log import PartitionLog


class Removals(NamedTuple):
    """How far compaction has removed tombstones and transaction markers.

    A replica that ends before one that is gone would keep the records that it deleted.
    """

    removed_below: int = 0
    """The offset after the last that has been removed."""
    unknown_below: int = 0
    """A release that keeps no record may have removed some below this offset."""
    settled_below: int = 0
    """The log began as a copy of one that had no records left for those below this offset to delete."""
    cleaning_below: int = 0
    """A cleaning that has not ended may remove those below this offset."""

    def joined(self, other: Removals) -> Removals:
        return Removals(*map(max, self, other))


def removals_of(log: PartitionLog, cleaned: int, *, reads: bool = False) -> Removals:
    """Return the log's stored `Removals`, or an estimate if it has none. See `compacted_below` for the arguments."""
    if (stored := _stored_removals(log)) is not None:
        return stored
    may_be_compacted = log.config.compact or cleaned > log.log_start_offset
    return Removals(unknown_below=maybe_compacted_below(log, cleaned, reads=reads) if may_be_compacted else 0)


def change_removals(log: PartitionLog, found: Removals, change: Callable[[Removals], Removals]) -> None:
    """Apply `change` to the log's `Removals`, and store the result durably.

    `found` is from `removals_of`, and stands for a record that does not exist yet.
    """
    with log.access.io("recording removed tombstones"), log.files_lock:
        stored = _stored_removals(log)
        changed = change(found if stored is None else stored)
        if changed != stored and not log.offline:
            write_checked(os.path.join(log.directory, REMOVALS_FILE), map(str, changed))


def copy_removals(source: PartitionLog, target: PartitionLog) -> None:
    if (stored := _stored_removals(source)) is not None:
        change_removals(target, stored, lambda _: stored)


def _stored_removals(log: PartitionLog) -> Removals | None:
    lines = log.access.reading(lambda: read_checked(os.path.join(log.directory, REMOVALS_FILE)))
    return None if lines is None else Removals(*map(int, lines[: len(Removals._fields)]))


def compacted_below(log: PartitionLog, cleaned: int, *, reads: bool) -> int:
    """The end of the last segment that is known to be compacted; 0 without one. `cleaned` is the cleaner's position.

    If it `reads`, it checks the segments whose seals do not tell. Gaps between segments do not count.
    """
    end = log.log_end_offset
    for segment in reversed(log.segments):
        if end <= max(cleaned, log.local_log_start_offset):
            break
        base = segment.base_offset
        seal = log.access.reading(partial(read_seal, log.directory, base))
        if reads and (seal is None or seal.compacted == UNKNOWN):
            check = scrub_segment(log, base)
            if check is None and base < end:
                return end  # it has just been replaced or cut
            seal = None if check is None else check.seal
        if seal is not None and seal.compacted == 1:
            return end
        end = base
    return cleaned if cleaned > log.local_log_start_offset else 0


def maybe_compacted_below(log: PartitionLog, cleaned: int, *, reads: bool) -> int:
    """As `compacted_below`, but a gap between segments counts as compaction unless it is proven damage."""
    known = compacted_below(log, cleaned, reads=reads)
    gaps = log.access.reading(lambda: gaps_between(log.local.segments, log.local_log_start_offset))
    ends = (gap.stop for gap in gaps if not overlaps(gap, log.losses.missing.of(LossCause.DAMAGE)))
    return max(known, max(ends, default=0))
