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
        self._held: dict[TopicPartition, int] = {}

    def open_transactions(self) -> dict[TopicPartition, int]:
        """The first offsets of those at which an assigned partition waits."""
        return {each: at for each, at in self._held.items() if each in self.positions}

    def _visible(
        self, partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int, Fetched | None]:
        end, found = visible_records(partition, data, first, stop)
        stable = data.last_stable_offset
        if not (self._settings.isolation_level and 0 <= stable <= end < data.high_watermark):
            self._held.pop(partition, None)
        else:
            self._held[partition] = stable
        return end, found
