"""Appending to a partition log: as a leader, who checks and numbers records, and as a follower, who copies them."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log.partition._leader_appends import MAX_BATCHES_PER_WRITE as MAX_BATCHES_PER_WRITE
from odradek.log.partition._leader_appends import Append as Append
from odradek.log.partition._leader_appends import LogAppendInfo as LogAppendInfo
from odradek.log.partition._leader_appends import MarkerAppend as MarkerAppend
from odradek.log.partition._leader_appends import Run, is_flush_due, write_run
from odradek.log.partition.follower_appends import append_as_follower as append_as_follower
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.producer_entry import VerificationGuard
from odradek.log.records.batch import Buffer
from odradek.log.records.validation import AppendOrigin, UpConverted


def append_as_leader(
    log: PartitionLog,
    records: Buffer | UpConverted,
    leader_epoch: int,
    origin: AppendOrigin = AppendOrigin.CLIENT,
    verification_guard: VerificationGuard | None = None,
    transaction_version: int = 0,
) -> LogAppendInfo:
    """Validate `records`, give them offsets and write them. `transaction_version` is that of a marker.

    A writable buffer is changed in place. Raises what `log.records.validation` and `log.producers` raise,
    and `StorageError`.
    """
    append = MarkerAppend(records, False, transaction_version)
    append.guard = verification_guard
    append_group(log, [append], leader_epoch, origin)
    return append.info(log.log_start_offset, leader_epoch)


def append_group(log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin) -> int:
    """Append the batches in order and set the outcome of each; errors are outcomes and are not raised.

    Returns the bytes of all batches if each was stored as sent, otherwise -1.
    """
    run = Run.of(appends, origin, log)
    write_run(log, run, run.batches, leader_epoch)
    if is_flush_due(log):
        log.flush()
    return run.settle()
