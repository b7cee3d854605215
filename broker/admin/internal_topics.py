"""The settings of the internal topics: those for a new one, and those without which a coordinator loses its state."""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC

_KEYS: Final[dict[str, tuple[str, str, str, str | None]]] = {
    OFFSETS_TOPIC: (
        "offsets.topic.num.partitions",
        "offsets.topic.replication.factor",
        "offsets.topic.segment.bytes",
        None,
    ),
    TRANSACTION_TOPIC: (
        "transaction.state.log.num.partitions",
        "transaction.state.log.replication.factor",
        "transaction.state.log.segment.bytes",
        "transaction.state.log.min.isr",
    ),
    SHARE_TOPIC: (
        "share.coordinator.state.topic.num.partitions",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.segment.bytes",
        "share.coordinator.state.topic.min.isr",
    ),
}
"""The broker configs for each topic's partitions, replication factor, segment size and minimum ISR."""


class TopicSettings(NamedTuple):
    """The arguments for creating a topic; -1 stands for the broker's default."""

    partitions: int
    replication_factor: int
    configs: dict[str, str]


def required_configs(name: str, config: KafkaConfig) -> dict[str, str]:
    """The configs that keep retention, compaction and elections from removing live records of an internal topic."""
    if name == SHARE_TOPIC:  # its updates share a key with each other, and the coordinator deletes obsolete records
        by_size = {} if config.get_int("log.retention.bytes") < 0 else {"retention.bytes": "-1"}
        return {"cleanup.policy": "delete", "retention.ms": "-1", **by_size}
    if name == TRANSACTION_TOPIC:
        return {"unclean.leader.election.enable": "false", "cleanup.policy": "compact"}
    return {"cleanup.policy": "compact"}


def creation_settings(name: str, config: KafkaConfig) -> TopicSettings:
    """The settings with which a topic is created automatically. They do not depend on the cluster's features."""
    if name not in _KEYS:
        return TopicSettings(-1, -1, {})
    partitions, replicas, segment_bytes, min_isr = _KEYS[name]
    configs = {
        "compression.type": "uncompressed" if name == TRANSACTION_TOPIC else "producer",
        "segment.bytes": str(config[segment_bytes]),
    }
    if min_isr is not None:
        configs["min.insync.replicas"] = str(config[min_isr])
    return TopicSettings(config.get_int(partitions), config.get_int(replicas), required_configs(name, config) | configs)
