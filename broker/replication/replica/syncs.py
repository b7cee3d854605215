"""The syncs of a leader's log that its writes wait for.

Where one machine has all replicas, its disk acts as a follower. Otherwise only `flush.messages` waits for it.
"""

from __future__ import annotations

from typing import Any

from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog


class LeaderSyncs:
    """The part of a `Partition` that has its log synced. It is guarded by the partition's lock."""

    __slots__ = ("_flush_end", "_is_syncing", "is_on_one_machine")

    environment: Any

    def __init__(self) -> None:
        self.is_on_one_machine = False
        self._flush_end = 0  # `flush.messages` has asked for a sync up to here
        self._is_syncing = False

    def _reached_by_disk(self, log: PartitionLog) -> LogOffsetMetadata:
        """How far the disk lets the high watermark go. If that is not the log end, a sync is under way."""
        local = log.local
        required = local.end[0] if local.config.syncs_sole_copy and self.is_on_one_machine else self._flush_end
        if local.synced[0] >= required or local.synced[0] >= local.end[0]:
            return local.end
        if not self._is_syncing and not log.has_failed:
            self._is_syncing = True
            self.environment.sync_soon(self, log)
        return local.synced

    def _is_flushed(self, log: PartitionLog, required_offset: int) -> bool:
        """Whether an append with acks=1 up to this offset has had the sync that it waits for. It needs no lock."""
        return log.local.synced.message_offset >= min(required_offset, self._flush_end)
