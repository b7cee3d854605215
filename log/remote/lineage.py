"""How far a manifest and a log have the same history.

A leader epoch has one leader, so two logs that hold an offset in the same epoch are equal up to that offset. The
exception is a leader that comes back in its epoch with another disk, so a deletion also compares the batches.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log.errors import CorruptRecordError
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.manifest import Manifest, Segment
from odradek.log.segments.file_records import parse_batch


def covered_end(manifest: Manifest, log: PartitionLog) -> int:
    """The offset below which the manifest's records, from its log start offset on, are those of `log`."""
    with log.lock:
        epochs, end, local_start = log.leader_epoch_cache.entries, log.log_end_offset, log.local_log_start_offset
    ours, theirs = _ranges(epochs, end), _ranges(manifest.epochs, manifest.end_offset)
    for epoch in sorted(ours.keys() & theirs.keys(), reverse=True):
        common = range(max(ours[epoch].start, theirs[epoch].start), min(ours[epoch].stop, theirs[epoch].stop))
        if common:
            return common.stop
    # Offsets without an epoch: old message formats on both sides, or uploaded records whose epochs the log has lost.
    unknown_here = epochs[0].start_offset if epochs else end
    unknown_there = manifest.epochs[0].start_offset if manifest.epochs else manifest.end_offset
    return min(unknown_here, max(unknown_there, local_start), manifest.end_offset)


def verified_end(manifest: Manifest, log: PartitionLog) -> int:
    """`covered_end`, lowered to the end of the newest remote segment whose last batch the log has too.

    Reads the disk without the lock, so the caller checks that the log was not truncated. Raises `StorageError`.
    """
    covered, local_start = covered_end(manifest, log), log.local_log_start_offset
    segments = manifest.segments[manifest.position_of(local_start) : manifest.position_of(covered)]
    count = len(segments)
    for position in reversed(range(count)):
        segment = segments[position]
        if not _ends_alike(log, segment, local_start):
            count = position
        elif segment.last_offset >= local_start:  # without a batch to compare, the segments before it decide
            break
    return segments[count - 1].end_offset if count else min(covered, local_start)


def _ends_alike(log: PartitionLog, segment: Segment, local_start: int) -> bool:
    """Whether the local log has the segment's last batch intact, and no later one below the segment's end."""
    start, end = max(segment.base_offset, segment.last_offset + 1, local_start), segment.end_offset

    def has_later_batch() -> bool:
        firsts = (each.translate_offset(start) for each in log.local.segments.between(start, end))
        return any(found is not None and found.last_offset < end for found in firsts)

    try:
        if start < end and log.access.reading(has_later_batch):
            return False
        return segment.last_offset < local_start or has_batch(log, segment.last_offset, segment.last_checksum)
    except CorruptRecordError:
        return False


def has_batch(log: PartitionLog, last_offset: int, checksum: int) -> bool:
    """Whether the local log has the batch with this last offset and CRC.

    Raises `StorageError`, and `CorruptRecordError` so that damage is not taken for another history.
    """

    def find() -> bool:
        segment = log.local.segments.floor(last_offset)
        found = None if segment is None else segment.translate_offset(last_offset)
        if segment is None or found is None or found.last_offset != last_offset:
            return False
        for _, data in segment.records.batches(found.position, found.position + found.size):
            batch = parse_batch(data)
            if batch.crc == checksum:
                return True
            batch.ensure_valid()
        return False

    return log.access.reading(find)


def _ranges(epochs: Sequence[EpochEntry], end: int) -> dict[int, range]:
    ends = [*(each.start_offset for each in epochs[1:]), end]
    return {each.epoch: range(each.start_offset, min(stop, end)) for each, stop in zip(epochs, ends, strict=False)}
