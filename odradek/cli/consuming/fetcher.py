"""The fetcher of ``odradek consume``."""

from __future__ import annotations

from odradek.client import _fetcher
from odradek.client.batches import Fetched, visible_records
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import Clock


class Fetcher(_fetcher.Fetcher[Fetched]):
    def __init__(self, client: ClusterClient, clock: Clock, isolation_level: int, wait_ms: int) -> None:
        super().__init__(client, clock, _fetcher.FetchSettings(isolation_level, wait_ms), visible_records)
