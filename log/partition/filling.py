"""A leader's append to a topic that is being filled with a copy: only at the offsets that the batches name.

Batches that the log already has are skipped, so a retry or a second copier doubles nothing, and a copier can repeat
batches of which a new leader has only some.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

from odradek.log.errors import FillError, LogError
from odradek.log.partition.follower_appends import write_numbered
from odradek.log.partition.leader_appends import LogAppendInfo, Run
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.shared_write import MAX_BATCHES_PER_WRITE
from odradek.log.records.batch import LOG_OVERHEAD
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.traits import CONTROL
from odradek.log.records.validation.copied import CopiedBatch, CopiedBatches
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET

_WRITE_BYTES: Final = 128 << 10
"""A write gets at most one index entry."""
_PUT_EPOCH: Final = struct.Struct(">i").pack_into
_END: Final = itemgetter(3)


def is_filling(log: PartitionLog) -> bool:
    """Whether the log's topic is marked as being filled."""
    marked_id = log.env.filling.get(log.topic_partition.topic)
    return marked_id is not None and marked_id == log.topic_id


def fill(log: PartitionLog, run: Run, batches: dict[Any, CheckedBatch], leader_epoch: int) -> dict[Any, CheckedBatch]:
    """Write the run's copied batches and refuse those of producers. Returns the batches that are left for `write_run`.

    The marker that aborts a refused producer's transaction succeeds without a write: it would take a copied offset.
    """
    if not is_filling(log):
        return batches
    left = {}
    with log.lock:
        for sender, batch in batches.items():
            try:
                if isinstance(batch.detail, CopiedBatches):
                    end = _write_copied(log, memoryview(batch.data), batch.detail, leader_epoch)
                elif not batch.traits & CONTROL:
                    raise FillError(
                        f"The topic {log.topic_partition.topic} is being filled by `odradek migrate` or `odradek "
                        "backup restore`. It takes no other records until that has finished."
                    )
                elif log.producers.last_entry(batch.producer_id) is None:
                    end = log.log_end_offset
                else:
                    left[sender] = batch
                    continue
            except LogError as error:
                run.special_results[sender] = error
            else:  # the sender waits until the replicas have reached this end
                first = run.offsets[sender] = end - 1 - batch.last_offset_delta
                run.special_results[sender] = LogAppendInfo(first, end - 1, log_start_offset=log.log_start_offset)
    return left


def _write_copied(log: PartitionLog, data: memoryview, copied: CopiedBatches, leader_epoch: int) -> int:
    """Write the batches that the log lacks, and return the offset after the last. Raises `LogError`."""
    batches, log_end = copied.batches, log.log_end_offset
    end: int = _END(batches[-1])
    if log_end >= end:
        return end
    if log_end != copied.follows:
        last_stored = bisect_left(batches, log_end, key=_END)
        if _END(batches[last_stored]) != log_end:
            raise FillError(
                f"{log.topic_partition} ends at offset {log_end}, so batches for the offsets {copied.follows} to "
                f"{end - 1} do not continue it"
            )
        batches = batches[last_stored + 1 :]
    if log.offline:
        raise log.offline_error()
    for part in _writes(batches, min(_WRITE_BYTES, log.config.segment_bytes)):
        for at, *_ in part:
            _PUT_EPOCH(data, at + LOG_OVERHEAD, leader_epoch)
        (start, _, first, _, _), (_, stop, _, part_end, _) = part[0], part[-1]
        *_, newest_end, timestamp = max(part, key=itemgetter(4))
        info = LogAppendInfo(first, part_end - 1, timestamp, newest_end - 1, valid_bytes=stop - start)
        log.leader_epoch_cache.assign(leader_epoch, log.log_end_offset)
        write_numbered(log, info, data[start:stop])
    return end


def _writes(batches: Sequence[CopiedBatch], max_bytes: int) -> Iterator[Sequence[CopiedBatch]]:
    """Divide the batches into writes that each fit into a segment."""
    first = 0
    for index, (_, stop, _, end, _) in enumerate(batches):
        start, _, base, _, _ = batches[first]
        is_full = stop - start > max_bytes or end - 1 - base > MAX_RELATIVE_OFFSET
        if index > first and (is_full or index - first == MAX_BATCHES_PER_WRITE):
            yield batches[first:index]
            first = index
    yield batches[first:]
