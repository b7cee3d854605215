"""What batches that already have their offsets, as a follower's do, change in a log besides its records.

`PartitionLog.append_as_follower` does the writing.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from odradek.log.partition.leader_appends import LogAppendInfo
from odradek.log.partition.leader_epoch import LeaderEpochCache
from odradek.log.partition.local.local_log import LocalLog
from odradek.log.producers.entry import BatchMetadata, CompletedTxn, ProducerAppendInfo, ProducerStateEntry
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import CONTROL_MASK, MAX_INT32, TRANSACTIONAL_MASK, RecordBatch
from odradek.log.records.validation.appends import Produced
from odradek.log.segments.segment import MAX_RELATIVE_OFFSET
from odradek.log.segments.window import CLOSED

logger = logging.getLogger("log.partition.follower_appends")

_OF_TRANSACTIONS: Final = TRANSACTIONAL_MASK | CONTROL_MASK
_new: Final = tuple.__new__

Continued = dict[int, tuple[ProducerStateEntry, list[BatchMetadata]]]
"""By producer id: the producer's entry, and the batches that only continue its sequence."""


def forget_epochs(local: LocalLog, epochs: LeaderEpochCache) -> None:
    """Clear the leader epoch cache, because data of an old format has no leader epochs."""
    if not epochs.is_empty:
        logger.warning(
            "%s: clearing the leader epoch cache because a batch uses an old message format", local.topic_partition
        )
        epochs.clear()
        local.segments.active.window = CLOSED


def base_for_roll(local: LocalLog, info: LogAppendInfo, is_old: bool) -> int:
    """The new segment's base: the first offset, which a follower does not know of a wrapper in an old format.

    Where the leader has compacted offsets away it is the log end offset, if the indexes can reach that far: recovery
    takes offsets that are missing between unflushed segments for lost.
    """
    if local.segments.active.size and info.last_offset - local.log_end_offset <= MAX_RELATIVE_OFFSET:
        return local.log_end_offset
    return max(0, info.last_offset - MAX_RELATIVE_OFFSET) if is_old else info.first_offset


def collect_producer_changes(
    producers: ProducerStateManager, data: memoryview, produced: Sequence[Produced], continued: Continued
) -> tuple[dict[int, ProducerAppendInfo], list[CompletedTxn]]:
    """Collect what the batches change, without changing it.

    A follower checks no sequences, so a data batch that keeps its producer's epoch and transaction only has to be
    remembered, in `continued`. From any other batch on, the producer's batches go through `ProducerAppendInfo`.
    """
    updates: dict[int, ProducerAppendInfo] = {}
    completed: list[CompletedTxn] = []
    for position, attributes, last_offset, delta, timestamp, producer, epoch, sequence in produced:
        if producer not in updates:
            entry = producers.last_entry(producer)
            if (
                entry is not None
                and entry.producer_epoch == epoch
                and attributes & _OF_TRANSACTIONS
                == (0 if entry.current_txn_first_offset is None else TRANSACTIONAL_MASK)
                and 0 <= sequence <= MAX_INT32 - delta
            ):
                batch = _new(BatchMetadata, (sequence + delta, last_offset, delta, timestamp))
                if producer in continued:
                    continued[producer][1].append(batch)
                else:
                    continued[producer] = entry, [batch]
                continue
            update = updates[producer] = producers.prepare_update(producer, AppendOrigin.REPLICATION)
            if producer in continued:
                update.updated.last_timestamp = continued[producer][1][-1].timestamp
        transaction = updates[producer].append(RecordBatch(data, position))
        if transaction is not None:
            completed.append(transaction)
    return updates, completed
