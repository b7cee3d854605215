"""How far a manifest and a log have the same history.

A leader epoch has one leader, so two logs that hold an offset in the same epoch are equal up to that offset.
"""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log._remote.manifest import Manifest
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


def _ranges(epochs: Sequence[EpochEntry], end: int) -> dict[int, range]:
    ends = [*(each.start_offset for each in epochs[1:]), end]
    return {each.epoch: range(each.start_offset, min(stop, end)) for each, stop in zip(epochs, ends, strict=False)}
