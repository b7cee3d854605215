"""The fetcher of ``odradek consume`` and ``copy``."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.cli.records.consuming.overrun import Overrun
from odradek.client.batches import Fetched, visible_records
from odradek.client.fetcher import Fetcher as ClientFetcher
from odradek.client.fetcher import FetchSettings
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.timer.clock import Clock


class Fetcher(ClientFetcher[Fetched]):
    """Gives the visible records. With the time `until`, a partition ends when its `Overrun` does."""

    def __init__(
        self, client: ClusterClient, clock: Clock, isolation_level: int, wait_ms: int, until: int | None = None
    ) -> None:
        super().__init__(client, clock, FetchSettings(isolation_level, wait_ms), self._visible)
        self._held: dict[TopicPartition, int] = {}
        self._until = until
        self.overruns: dict[TopicPartition, Overrun] = {}

    def assign(self, starts: Mapping[TopicPartition, int], stops: Mapping[TopicPartition, int]) -> None:
        super().assign(starts, stops)
        if self._until is not None:
            self.overruns.update((each, Overrun(self._until)) for each in starts)

    def offsets_left(self) -> int:
        """How many offsets lie before the stops."""
        return sum(max(0, self._stops.get(each, 0) - at) for each, at in self.positions.items())

    def open_transactions(self) -> dict[TopicPartition, int]:
        """The first offsets of those at which an assigned partition waits."""
        return {each: at for each, at in self._held.items() if each in self.positions}

    def _visible(
        self, partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int | None, Fetched | None]:
        end, found = visible_records(partition, data, first, stop)
        stable = data.last_stable_offset
        if not (self.settings.isolation_level and 0 <= stable <= end < data.high_watermark):
            self._held.pop(partition, None)
        else:
            self._held[partition] = stable
        if found is not None and (overrun := self.overruns.get(partition)) is not None:
            overrun.add(found)
            if overrun.has_ended:
                return None, found
        return end, found
