"""What a leader has taken, and its followers on nearly full disks have yet to copy. Sizes are in bytes.

Producers can be further ahead of a follower than its reserve is large. If they were stopped only when it is full, the
rest could never be committed. So each leader keeps its backlog within a share of what such a follower can still take.
The backlog is one sum for all those followers, since several may be on one disk.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.partitions import Partitions
from odradek.log.partition.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol._replica_tags import DiskNotice
from odradek.timer.clock import Clock

NOTICE_MS: Final = 2_500
"""A follower repeats its notice well within this time."""


class _Share(NamedTuple):
    size: int
    directory: str
    at_ms: int
    is_on_own_disk: bool


class Backlog:
    """Lock-free: `shares` gets single operations, and each notice has the estimate measured again."""

    def __init__(self, partitions: Partitions, metadata: MetadataCache, clock: Clock) -> None:
        self.shares: dict[int, _Share] = {}
        """By follower."""
        self._partitions = partitions
        self._metadata = metadata
        self._clock = clock
        self._estimate: float = 0

    def take_notice(self, broker: int, notice: DiskNotice) -> None:
        """Every broker may lead, and one more share is left for what the notices report too late.

        Where followers share the leader's disk, as in a development cluster, it gets each record several times.
        """
        if notice.tightest_directory:
            is_own = notice.file_system in self._partitions.availability.disks.reserves.file_systems().values()
            sharing = {broker, *(id_ for id_, each in self.shares.copy().items() if each.is_on_own_disk)}
            copies = 1 + len(sharing) if is_own else 1
            size = notice.spare_bytes // (len(self._metadata.snapshot.brokers) + 1) // copies
            self.shares[broker] = _Share(size, notice.tightest_directory, self._clock.monotonic_ms(), is_own)
            self._estimate = float("inf")
        else:
            self.shares.pop(broker, None)

    def expire(self) -> None:
        for broker, share in list(self.shares.items()):
            if self._clock.monotonic_ms() - share.at_ms > NOTICE_MS:
                self.shares.pop(broker, None)

    def add(self, size: int) -> None:
        self._estimate += size

    def overtaxed(self, more: int) -> dict[int, str]:
        """The followers whose share the backlog exceeds with `more` bytes, each with its directory."""
        shares = self.shares.copy()
        if any(self._estimate + more > each.size for each in shares.values()):
            self._estimate = self._measure()
        return {broker: each.directory for broker, each in shares.items() if self._estimate + more > each.size}

    def _measure(self) -> int:
        total = 0
        for partition in self._partitions.leaders():
            if (log := partition.log) is not None and log.high_watermark < log.log_end_offset:
                members = map(partition.remote_replicas.get, filter(self.shares.__contains__, partition.isr_state.isr))
                total += max((_bytes_from(log, each.log_end_offset_metadata) for each in members if each), default=0)
        return total


def _bytes_from(log: PartitionLog, place: LogOffsetMetadata) -> int:
    if place.segment_base_offset < 0:
        return 0
    segments = log.local.segments.between(place.segment_base_offset, log.log_end_offset)
    return max(0, sum(each.size for each in segments) - place.relative_position)
