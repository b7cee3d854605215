"""Backups of ZooKeeper and of a broker's files, which are put back while the brokers are down."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from odradek.controller.zk.ops import Create
from odradek.timer.clock import SystemClock
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.zookeeper import ZooKeeperModel


def znodes_of(cluster: Cluster) -> dict[str, bytes]:
    return {path: node.data for path, node in cluster.zookeeper.nodes.items() if not node.owner}


def restore_znodes(cluster: Cluster, backup: dict[str, bytes]) -> None:
    """Versions and zxids begin anew, so nothing may rely on them."""
    restored = cluster.zookeeper = ZooKeeperModel(SystemClock())
    for path in sorted(backup.keys() - restored.nodes.keys()):
        assert restored.apply(0, Create(path, backup[path]), watch=False).ok


def files_of(broker: SimBroker) -> dict[Path, bytes]:
    """Of a running broker, they are what a crash would leave."""
    return {path: path.read_bytes() for path in sorted(Path(broker.directory).rglob("*")) if path.is_file()}


def restore_files(broker: SimBroker, backup: dict[Path, bytes]) -> None:
    """Through the calls that the simulated disk keeps book of."""
    for folder in filter(os.path.isdir, broker.log_dirs):
        shutil.rmtree(folder)
    for path, data in backup.items():
        os.makedirs(path.parent, exist_ok=True)
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o644)
        os.write(descriptor, data)
        os.close(descriptor)
