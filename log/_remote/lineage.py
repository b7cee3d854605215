"""How far a manifest and a log have the same history.

A leader epoch has one leader, so two logs that hold an offset in the same epoch are equal up to that offset. The
exception is a leader that comes back in its epoch with another disk, so a deletion also compares the batches.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log._remote.manifest import Manifest
from odradek.log.files.file_records import parse_batch
from odradek.log.leader_epoch import EpochEntry
from odradek.log.partition_log import PartitionLog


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
        if segment.last_offset < local_start:
            continue  # it has no batch to compare, so the segments before it decide
        if has_batch(log, segment.last_offset, segment.last_checksum):
            break
        count = position
    return segments[count - 1].end_offset if count else min(covered, local_start)


def has_batch(log: PartitionLog, last_offset: int, checksum: int) -> bool:
    """Whether the local log has the batch with this last offset and CRC. Raises `StorageError`."""

    def find() -> bool:
        segment = log.local.segments.floor(last_offset)
        found = None if segment is None else segment.translate_offset(last_offset)
        if segment is None or found is None or found.last_offset != last_offset:
            return False
        batches = segment.records.batches(found.position, found.position + found.size)
        return any(parse_batch(data).crc == checksum for _, data in batches)

    return log.reading(find)


def _ranges(epochs: Sequence[EpochEntry], end: int) -> dict[int, range]:
    ends = [*(each.start_offset for each in epochs[1:]), end]
    return {each.epoch: range(each.start_offset, min(stop, end)) for each, stop in zip(epochs, ends, strict=False)}
