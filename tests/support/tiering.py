"""Settings and observations for tests of tiered storage on real brokers."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from odradek.log.files.names import segment_bases
from tests.support import wire
from tests.support.cluster import Broker
from tests.support.polling import eventually

QUICK = {
    "remote.log.storage.system.enable": "true",
    "odradek.initial.features": "kafka4,tiered-storage",
    "remote.log.manager.task.interval.ms": "200",
    "remote.log.manager.task.retry.backoff.ms": "100",
    "remote.log.manager.task.retry.backoff.max.ms": "1000",
    "odradek.remote.delete.delay.ms": "1000",
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "200",
    "log.segment.delete.delay.ms": "200",
    "replica.fetch.backoff.ms": "100",
}
"""Broker settings with the feature on and short intervals. They lack a store."""

TIERED_TOPIC = {"remote.storage.enable": "true", "segment.bytes": "16384", "local.retention.bytes": "1"}
"""Configs of a topic whose closed segments leave the disk as soon as they are uploaded."""


def folder_settings(folder: Path) -> dict[str, str]:
    """`QUICK` with a store in `folder`, which is created."""
    folder.mkdir(parents=True, exist_ok=True)
    return {**QUICK, "odradek.remote.store": folder.as_uri()}


def objects_in(folder: Path) -> list[str]:
    """The keys of the manifests and the data in a folder store."""
    found = (root / name for top in ("manifests", "data") for root, names in _walk(folder / top) for name in names)
    return sorted(str(path.relative_to(folder)) for path in found)


def _walk(top: Path) -> list[tuple[Path, list[str]]]:
    return [(Path(root), names) for root, _, names in os.walk(top)]


def local_start(broker: Broker, topic: str, partition: int = 0) -> int:
    """The base offset of the first segment on the broker's disk; -1 if it has none."""
    folders = (parent / f"{topic}-{partition}" for parent in broker.log_dirs)
    return min((base for each in folders for _, names in _walk(each) for base in segment_bases(names)), default=-1)


def write(broker: Broker, topic: str, count: int, label: str = "record") -> list[bytes]:
    """Produce `count` batches of one record of 1 kB to partition 0, which `broker` leads; returns the values."""
    values = [f"{label}-{number}".encode().ljust(1000) for number in range(count)]
    for value in values:
        assert wire.produce(broker, topic, wire.batch([value])).error_code == 0
    return values


def wait_tiered(brokers: Iterable[Broker], topic: str, offset: int) -> None:
    """Until these replicas of partition 0 have no segment below `offset` on their disks."""
    for broker in brokers:
        eventually(lambda each=broker: local_start(each, topic) >= offset, broker.log_tail)
