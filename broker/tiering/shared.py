"""What the parts of tiered storage in one broker share."""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.follower.rebuilds import Rebuilds
from odradek.broker.tiering.broker_store import BrokerStore
from odradek.broker.tiering.settings import TieringSettings
from odradek.log.remote.remote_logs import RemoteLogs


class Tiering:
    """The store, the manifests read from it, and the current settings."""

    def __init__(self, config: KafkaConfig, store: BrokerStore, cluster_id: str) -> None:
        self._config = config
        self.settings = TieringSettings.of(config)
        """Lock-free: replaced in one step when a dynamic config changes."""
        self.rebuilds: Rebuilds | None = None
        self.problem: Callable[[], str | None] = lambda: None
        """What is wrong with the store or the tasks, for health checks. Does not block."""
        self.store = store
        self.remote_logs = RemoteLogs(self.store, cluster_id, self.settings.index_cache_bytes)

    def reconfigure(self) -> None:
        """Read the settings again, after a dynamic config has changed."""
        self.settings = TieringSettings.of(self._config)
        self.remote_logs.reader.index_cache_bytes = self.settings.index_cache_bytes
