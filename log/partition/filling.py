"""A leader's append to a topic that is closed, or is being filled with a copy at the offsets that its batches name.

| The batch | Being filled | Closed |
|---|---|---|
| Copied | Written | Refused |
| Of a producer | Refused | Written if its transaction is open in this log, or else refused |
| A marker | Written if it ends a transaction in this log | The same |

Copied batches that the log already has are skipped, so a retry or a second copier doubles nothing, and a copier can
repeat batches of which a new leader has only some.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

from odradek.log.errors import FillError, LogError
from odradek.log.partition.leader_appends import LogAppendInfo, Run, is_stored
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.shared_write import MAX_BATCHES_PER_WRITE
from odradek.log.records.batch import LOG_OVERHEAD, RecordBatch
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.traits import CONTROL, REFUSED
from odradek.log.records.validation.copied import CopiedBatch, CopiedBatches
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET

_WRITE_BYTES: Final = 128 << 10
"""A write gets at most one index entry."""
_PUT_EPOCH: Final = struct.Struct(">i").pack_into
_END: Final = itemgetter(3)
_IS_FILLING: Final = (
    "is being filled by `odradek migrate` or `odradek backup restore`. It takes no other records until that has "
    "finished."
)
_IS_CLOSED: Final = "is closed, since it has moved to another cluster. Send the records there."


def is_filling(log: PartitionLog) -> bool:
    """Whether the log's topic is marked as being filled."""
    return is_topic_filling(log.env, log.topic_partition.topic, log.topic_id)


def is_topic_filling(env: LogEnvironment, topic: str, topic_id: bytes | None) -> bool:
    """Whether a topic is marked as being filled. The mark of an earlier topic of its name does not count."""
    return env.marks.get(topic) == (topic_id, False)


def obey_mark(
    log: PartitionLog, run: Run, batches: dict[Any, CheckedBatch], leader_epoch: int
) -> dict[Any, CheckedBatch]:
    """Append to a log whose topic is marked, one batch at a time. Returns the batches that are left for the log."""
    mark = log.env.marks.get(log.topic_partition.topic)
    if mark is None or mark[0] != log.topic_id:
        return batches
    is_closed = mark[1]
    with log.lock:
        for sender, batch in batches.items():
            try:
                if isinstance(batch.detail, CopiedBatches) and not is_closed:
                    _succeed(log, run, sender, _write_copied(log, memoryview(batch.data), batch.detail, leader_epoch))
                elif _is_written(log, batch, is_closed):
                    log.append_as_leader(run, {sender: batch}, leader_epoch)
                    if sender not in run.special_results:
                        run.special_results[sender] = run.info(sender, leader_epoch)
                elif batch.traits & CONTROL and not batch.traits & REFUSED:
                    _note_marker(log, run, sender)
                    _succeed(log, run, sender, log.log_end_offset)
                else:
                    raise FillError(f"The topic {log.topic_partition.topic} {_IS_CLOSED if is_closed else _IS_FILLING}")
            except LogError as error:
                run.special_results[sender] = error
    return {}


def _is_written(log: PartitionLog, batch: CheckedBatch, is_closed: bool) -> bool:
    """Whether the batch takes the usual way.

    So does the repetition of a stored batch, since its producer must not be told that the log lacks it.
    """
    entry = log.producers.last_entry(batch.producer_id)
    if entry is None:
        return False
    is_open = entry.current_txn_first_offset is not None
    if batch.traits & CONTROL:
        return is_open
    return (is_closed and is_open and batch.producer_epoch <= entry.producer_epoch) or is_stored(log, batch)


def _note_marker(log: PartitionLog, run: Run, sender: Any) -> None:
    """Let a marker that takes no offset fence its producer's earlier epochs and end its verification, in memory.

    Otherwise a late batch could open a transaction that nobody ends, once the topic is open again. Raises `LogError`.
    """
    marker = RecordBatch(run.batches[sender].data)
    update = log.producers.prepare_update(marker.producer_id, run.origin)
    update.append(marker, run.transaction_versions.get(sender, 0))
    log.producers.update(update)


def _succeed(log: PartitionLog, run: Run, sender: Any, end: int) -> None:
    """Have the sender wait until the replicas have reached `end`."""
    first = run.offsets[sender] = end - 1 - run.batches[sender].last_offset_delta
    run.special_results[sender] = LogAppendInfo(first, end - 1, log_start_offset=log.log_start_offset)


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
    if log.producers.has_open_transaction:
        raise FillError(f"{log.topic_partition} has a transaction that has not ended, so it takes no copied batches")
    if log.offline:
        raise log.access.offline_error()
    for part in _writes(batches, min(_WRITE_BYTES, log.config.segment_bytes)):
        for at, *_ in part:
            _PUT_EPOCH(data, at + LOG_OVERHEAD, leader_epoch)
        (start, _, first, _, _), (_, stop, _, part_end, _) = part[0], part[-1]
        *_, newest_end, timestamp = max(part, key=itemgetter(4))
        info = LogAppendInfo(first, part_end - 1, timestamp, newest_end - 1, valid_bytes=stop - start)
        log.leader_epoch_cache.assign(leader_epoch, log.log_end_offset)
        log.write_numbered(info, data[start:stop])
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
