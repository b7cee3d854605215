"""What a leader has taken, and its followers on nearly full disks have yet to copy. Sizes are in bytes.

Producers can be further ahead of a follower than its reserve is large. If they were stopped only when it is full, the
rest could never be committed. So each leader keeps its backlog within a share of what such a follower can still take.
The backlog is one sum for each file system, which several followers may share.
"""

from __future__ import annotations

from collections import Counter
from typing import Final, NamedTuple

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.partitions import Partitions
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol.replica_tags import DiskNotice
from odradek.timer.clock import Clock

NOTICE_MS: Final = 2_500
"""A follower repeats its notice well within this time."""
_VERDICT_MS: Final = 20
"""Measuring visits every partition, so a backlog that was found too large counts as such for this long."""


class _Share(NamedTuple):
    size: int
    directory: str
    at_ms: int
    file_system: str


class _Measurement(NamedTuple):
    sizes: Counter[str]
    """By file system."""
    at_ms: int


class Backlog:
    """Lock-free: `shares` gets single operations, and `_measured` is replaced as a whole.

    Threads that append at once may lose a part of `_added`, which only spares measurements. Each notice has the backlog
    measured again.
    """

    def __init__(self, partitions: Partitions, metadata: MetadataCache, clock: Clock) -> None:
        self.shares: dict[int, _Share] = {}
        """By follower."""
        self._partitions = partitions
        self._metadata = metadata
        self._clock = clock
        self._measured: _Measurement | None = None
        self._added = 0

    def take_notice(self, broker: int, notice: DiskNotice) -> None:
        """Every broker may lead, and one more share is left for what the notices report too late.

        Where followers share the leader's disk, as in a development cluster, it gets each record several times.
        """
        if notice.tightest_directory:
            disk = notice.file_system
            is_own = disk in self._partitions.availability.disks.reserves.file_systems().values()
            sharing = {broker, *(id_ for id_, each in self.shares.copy().items() if each.file_system == disk)}
            copies = 1 + len(sharing) if is_own else 1
            size = notice.spare_bytes // (len(self._metadata.snapshot.brokers) + 1) // copies
            self.shares[broker] = _Share(size, notice.tightest_directory, self._clock.monotonic_ms(), disk)
            self._measured = None
        else:
            self.shares.pop(broker, None)

    def expire(self) -> None:
        for broker, share in list(self.shares.items()):
            if self._clock.monotonic_ms() - share.at_ms > NOTICE_MS:
                self.shares.pop(broker, None)

    def add(self, size: int) -> None:
        self._added += size

    def overtaxed(self, more: int) -> dict[int, str]:
        """The followers whose share the backlog exceeds with `more` bytes, each with its directory.

        The smallest share of a file system holds for all its followers, since one that has stalled reports too late.
        """
        shares, measured = self.shares.copy(), self._measured
        if measured is None or any(self._is_in_doubt(each, measured, more) for each in shares.values()):
            self._added = 0
            measured = self._measured = self._measure(shares)
        disks = {it.file_system for it in shares.values() if measured.sizes[it.file_system] + more > it.size}
        return {id_: it.directory for id_, it in shares.items() if it.file_system in disks}

    def _is_in_doubt(self, share: _Share, measured: _Measurement, more: int) -> bool:
        if (size := measured.sizes[share.file_system] + more) > share.size:
            return self._clock.monotonic_ms() - measured.at_ms >= _VERDICT_MS
        return size + self._added > share.size

    def _measure(self, shares: dict[int, _Share]) -> _Measurement:
        sizes = Counter[str]()
        for partition in self._partitions.leaders():
            if (log := partition.log) is not None and log.high_watermark < log.log_end_offset:
                lags: dict[str, int] = {}
                for broker in filter(shares.__contains__, partition.isr_state.isr):
                    if follower := partition.remote_replicas.get(broker):
                        disk = shares[broker].file_system
                        lags[disk] = max(lags.get(disk, 0), _bytes_from(log, follower.log_end_offset_metadata))
                sizes.update(lags)
        return _Measurement(sizes, self._clock.monotonic_ms())


def _bytes_from(log: PartitionLog, place: LogOffsetMetadata) -> int:
    if place.segment_base_offset < 0:
        return 0
    segments = log.local.segments.between(place.segment_base_offset, log.log_end_offset)
    return max(0, sum(each.size for each in segments) - place.relative_position)
