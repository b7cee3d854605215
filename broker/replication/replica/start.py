"""What the controller's guidance means for the start of a replica that takes a role."""

from __future__ import annotations

from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.start.events import Elected, Following
from odradek.network.protocol.replica_tags import Guidance


def take_over_start(log: PartitionLog, guidance: Guidance) -> None:
    """Apply a deletion that the replica has missed, before it serves. Raises `StorageError`."""
    offset = min(guidance.deleted_below, log.log_end_offset)
    is_rewritten = (log.leader_epoch_cache.epoch_at(offset - 1) or 0) > guidance.deleted_epoch
    log.offsets.change_start(Elected(offset, is_rewritten), "an earlier leader has deleted the records before it")


def prepare_start_to_follow(log: PartitionLog, guidance: Guidance) -> None:
    """Tell the log's start of the last unclean election, before the replica follows.

    Does not block or store, since the controller reports an unclean election until every replica is in sync.
    """
    log.start_owner.take(Following(guidance.unclean_epoch))
