"""The clients of the tiered campaign, and the watch on the brokers' disks."""

from __future__ import annotations

import contextlib
import os

from tests.campaign.tiered.faults import TOPICS
from tests.support.cluster import CLOCK, Cluster
from tests.support.replication import IdempotentLoad, Reader

SEGMENT_BYTES = 64 << 10
LOCAL_RETENTION_BYTES = 128 << 10
SETTLED_LIMIT = LOCAL_RETENTION_BYTES + 2 * SEGMENT_BYTES
"""Of each replica's segments once the faults have ended."""
PEAK_LIMIT = 2 << 20
"""The same at any time: what a partition is sent in three minutes, for which uploads may stand still."""


class PaddedLoad(IdempotentLoad):
    """About 10 kB a second for each partition."""

    def _send(self, value: bytes, partition: int) -> bool:
        try:
            self._producer.produce(self.topic, value, b"k" * 200, partition=partition, on_delivery=self._delivered)
        except BufferError:
            return False
        return True


class Backfill(Reader):
    """Reads the history from offset 0 while the faults last."""

    def stop(self) -> dict[int, list[bytes]]:
        """What it was given. Raises AssertionError for a gap or a reset."""
        self._stop.set()
        self._thread.join(10)
        self.finish(self.read)
        return self.read


class DiskWatch:
    """The largest size of any replica's segments, including those that await their deletion."""

    def __init__(self, cluster: Cluster) -> None:
        self.peak = 0
        self._cluster = cluster
        self._due_ms = 0

    def look(self) -> None:
        if CLOCK.monotonic_ms() >= self._due_ms:
            self._due_ms = CLOCK.monotonic_ms() + 500
            self.largest()

    def largest(self) -> int:
        folders = [each for b in self._cluster.brokers for topic in TOPICS for each in b.data.glob(f"{topic}-*")]
        largest = max((_segment_bytes(each) for each in folders), default=0)
        self.peak = max(self.peak, largest)
        return largest


def _segment_bytes(folder: os.PathLike[str]) -> int:
    with contextlib.suppress(FileNotFoundError), os.scandir(folder) as entries:
        return sum(each.stat().st_size for each in entries if ".log" in each.name)
    return 0
