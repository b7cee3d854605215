"""Clusters of several brokers whose figures may stand beside each other."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from benchmarks.method.targets import kafka_command
from odradek.dev.ports import free_ports
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.platform.chance import SystemChance
from tests.reference import kraft
from tests.reference.kafka import libraries
from tests.support.cluster import KAFKAS_ACKS, Cluster, Kind


def comparable_cluster(
    kinds: Sequence[Kind], directory: Path, zookeeper: str, settings: Mapping[str, str] | None = None
) -> Cluster:
    """Not started. Apache Kafka's brokers will run as by its own start script, not small and half compiled as in tests.

    Odradek serves `acks=1` as Kafka does, in any checkout. Raises ReferenceUnavailableError.
    """
    cluster = Cluster(kinds, directory, zookeeper, {**KAFKAS_ACKS, **(settings or {})})
    for broker in cluster.brokers:
        if broker.kind == "kafka":
            broker.kafka_command = partial(kafka_command, libraries())
    return cluster


def comparable_kraft(brokers: int, directory: Path) -> Cluster:
    """The same for Apache Kafka 4.4.0. Each broker is also a controller.

    Its group coordinator does not linger before a write, which would only delay a lone client.
    """
    cluster = Cluster(["kafka"] * brokers, directory, "", {"group.coordinator.append.linger.ms": "0"})
    cluster_id, ports = to_text(new_uuid(SystemChance())), free_ports(brokers)
    voters = ",".join(f"{each.broker_id}@{each.host}:{port}" for each, port in zip(cluster.brokers, ports, strict=True))

    def command(properties: Path) -> list[str]:
        if not (properties.parent / "data" / "meta.properties").exists():
            subprocess.run(kraft.format_command(properties, cluster_id), capture_output=True, check=True)
        return kafka_command(libraries(kraft.VERSION), properties)

    for broker, port in zip(cluster.brokers, ports, strict=True):
        del broker.settings["zookeeper.connect"]
        broker.settings |= kraft.node_settings(broker.address, port)
        broker.settings |= {"node.id": broker.settings.pop("broker.id"), "controller.quorum.voters": voters}
        broker.kafka_command = command
    return cluster
