"""The settings of the internal topics: those for a new one, and those without which a coordinator loses its state."""

from __future__ import annotations

from typing import NamedTuple

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.internal_topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC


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
    if name == OFFSETS_TOPIC:
        prefix, configs = "offsets.topic", {"compression.type": "producer"}
    elif name == TRANSACTION_TOPIC:
        prefix, configs = "transaction.state.log", {"compression.type": "uncompressed"}
    elif name == SHARE_TOPIC:
        prefix, configs = "share.coordinator.state.topic", {"compression.type": "producer"}
    else:
        return TopicSettings(-1, -1, {})
    configs["segment.bytes"] = str(config[f"{prefix}.segment.bytes"])
    if name != OFFSETS_TOPIC:
        configs["min.insync.replicas"] = str(config[f"{prefix}.min.isr"])
    return TopicSettings(
        config.get_int(f"{prefix}.num.partitions"),
        config.get_int(f"{prefix}.replication.factor"),
        required_configs(name, config) | configs,
    )
