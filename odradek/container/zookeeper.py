"""The embedded ZooKeeper of a single-broker container."""

from __future__ import annotations

from pathlib import Path

from odradek.container.plan import RefusedError
from odradek.dev.zookeeper.embedded import SocketZooKeeper


class EmbeddedZooKeeper(SocketZooKeeper):
    """Serves on a Unix socket once it is constructed."""

    def __init__(self, data: Path) -> None:
        """Call from the main thread. Raises `RefusedError`."""
        super().__init__(data, RefusedError)
