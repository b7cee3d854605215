"""Appending to a partition log: as a leader, who checks and numbers records, and as a follower, who copies them."""

from __future__ import annotations

from odradek.log.append_info import LogAppendInfo
from odradek.log.follower_appends import append_as_follower as append_as_follower
from odradek.log.group_appends import MarkerAppend, append_group
from odradek.log.partition_log import PartitionLog
from odradek.log.producer_entry import VerificationGuard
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

    A writable buffer is changed in place. Raises what `log.records.validation` and `log.producer_state` raise, and
    `StorageError`.
    """
    append = MarkerAppend(records, False, transaction_version)
    append.guard = verification_guard
    append_group(log, [append], leader_epoch, origin)
    return append.info(log.log_start_offset, leader_epoch)
