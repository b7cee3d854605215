"""The log start offset with which a replica begins to lead."""

from __future__ import annotations

from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol._replica_tags import Guidance


def take_over_start(log: PartitionLog, guidance: Guidance) -> None:
    """Apply a deletion that the replica has missed, before it serves. Raises `StorageError`.

    Records of a later leader epoch are not the deleted ones: an unclean election has given them those offsets.
    """
    start = min(guidance.deleted_below, log.log_end_offset)
    if start > log.deleted_below and (log.leader_epoch_cache.epoch_at(start - 1) or 0) <= guidance.deleted_epoch:
        log.update_high_watermark(max(start, log.high_watermark))  # only committed records are ever deleted
        log.maybe_increment_log_start_offset(start, "an earlier leader has deleted the records before it")
        log.store_start()
    log.notes.shared_start = log.deleted_below
