"""The syncs of a leader's log that its writes wait for.

By default a replica has a record once its disk has it, so the leader's disk holds the high watermark back as a follower
does. If `flush.messages` is set, only the syncs that it asks for are awaited.
"""

from __future__ import annotations

from typing import Any

from odradek.log.partition.leader_appends import Run
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog


class LeaderSyncs:
    """The part of a `Partition` that has its log synced. It is guarded by the partition's lock."""

    __slots__ = ("_flush_end", "_is_syncing")

    environment: Any

    def __init__(self) -> None:
        self._flush_end = 0  # `flush.messages` has asked for a sync up to here
        self._is_syncing = False

    def _reached_by_disk(self, log: PartitionLog, run: Run | None = None) -> LogOffsetMetadata:
        """Return how far the disk lets the high watermark go. If that is not the log end, a sync has been asked for.

        `run` is what has just been appended.
        """
        local = log.local
        required = local.end[0] if local.config.syncs_by_default else self._flush_end
        if local.synced[0] >= required or local.synced[0] >= local.end[0]:
            return local.end
        if not self._is_syncing and not log.access.has_failed:
            self._is_syncing = True
            self.environment.syncs.request(self, log, run)
        return local.synced

    def _is_flushed(self, log: PartitionLog, required_offset: int) -> bool:
        """Whether an append with acks=1 up to this offset has had the sync that it waits for. It needs no lock."""
        return log.local.synced.message_offset >= min(required_offset, self._flush_end)
