"""One broker with everything of Kafka 4 enabled: Odradek with the `kafka4` feature, or Apache Kafka 4.4.0."""

from __future__ import annotations

from odradek.dev.cluster.brokers import small_cluster_settings
from tests.reference.kraft import running_kraft
from tests.support.cluster import KAFKA4, running_cluster

LOCK_MS = 1000
"""The shortest lock duration that a group config can ask for."""

SETTINGS = {
    **small_cluster_settings(1),
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "share.coordinator.state.topic.num.partitions": "3",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "300",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": "300",
    "group.share.min.session.timeout.ms": "1000",
    "group.share.min.record.lock.duration.ms": str(LOCK_MS),
    "log.cleaner.backoff.ms": "200",
}
KAFKA_ONLY = {"group.consumer.assignment.interval.ms": "0", "group.share.assignment.interval.ms": "0"}


def running_kafka4(kind, directory, zookeeper, settings=None):
    """A context manager for one broker of the kind "odradek" or "kafka-4"."""
    if kind == "odradek":
        return running_cluster(["odradek"], directory, zookeeper, {**KAFKA4, **SETTINGS, **(settings or {})})
    return running_kraft(directory, {**SETTINGS, **KAFKA_ONLY, **(settings or {})})
