"""Decides when a segment gets its seal, which tells a later start what the segment has lost."""

from __future__ import annotations

from odradek.log.files.seals import UNKNOWN, Seal, read_seal, write_seal
from odradek.log.partition.local.access import LogAccess
from odradek.log.segments.segment import LogSegment


def seal_segment(access: LogAccess, segment: LogSegment, *, is_last: bool = False, is_cleaned: bool = False) -> None:
    """Write the seal of a segment that is closed and flushed, unless it has one. Raises `OSError`.

    With `is_last`, at a clean stop, the active one is sealed if it has aborts. The recovery point tells the rest.
    """
    local = access.local
    with access.files_lock:
        base, segments = segment.base_offset, local.segments
        is_settled = segments.get(base) is segment and not (segment.records.dirty or segment.is_being_replaced)
        if not local.env.seals_segments or access.offline or not is_settled:
            return
        following, aborts = segments.higher(base), segment.txn_index.checksum
        if (following is not None or (is_last and aborts)) and read_seal(local.directory, base) is None:
            end = local.log_end_offset if following is None else following.base_offset
            largest, compacted = segment.max_timestamp.timestamp, 1 if is_cleaned else UNKNOWN
            write_seal(local.directory, base, Seal(segment.size, end, aborts, largest, compacted=compacted))
            if following is not None and local.config.compact:  # in its gaps, a changed offset is not out of order
                local.env.on_unchecked(local.topic_partition, base)
