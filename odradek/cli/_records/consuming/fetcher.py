"""The fetcher of ``odradek consume``."""

from __future__ import annotations

from odradek.client._fetcher import Fetcher as ClientFetcher
from odradek.client._fetcher import FetchSettings
from odradek.client.batches import Fetched, visible_records
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import Clock


class Fetcher(ClientFetcher[Fetched]):
    def __init__(self, client: ClusterClient, clock: Clock, isolation_level: int, wait_ms: int) -> None:
        super().__init__(client, clock, FetchSettings(isolation_level, wait_ms), visible_records)
