"""The fetcher of ``odradek consume``."""

from __future__ import annotations

from odradek.client.batches import Fetched, visible_records
from odradek.client.fetcher import Fetcher as ClientFetcher
from odradek.client.fetcher import FetchSettings
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.timer.clock import Clock


class Fetcher(ClientFetcher[Fetched]):
    def __init__(self, client: ClusterClient, clock: Clock, isolation_level: int, wait_ms: int) -> None:
        super().__init__(client, clock, FetchSettings(isolation_level, wait_ms), self._visible)
        self._held: dict[TopicPartition, tuple[int, int]] = {}
        """The first offset of the open transaction that a partition has reached, and the time of that."""

    def open_transactions(self, lasting_ms: int) -> dict[TopicPartition, int]:
        """The first offsets of those at which an assigned partition has waited for this long."""
        due_ms = self._clock.monotonic_ms() - lasting_ms
        return {
            each: at for each, (at, since_ms) in self._held.items() if since_ms <= due_ms and each in self.positions
        }

    def _visible(
        self, partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int, Fetched | None]:
        end, found = visible_records(partition, data, first, stop)
        stable = data.last_stable_offset
        if not (self._settings.isolation_level and 0 <= stable <= end < data.high_watermark):
            self._held.pop(partition, None)
        elif partition not in self._held or self._held[partition][0] != stable:
            self._held[partition] = stable, self._clock.monotonic_ms()
        return end, found
