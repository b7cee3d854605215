"""The `share.coordinator.*` settings."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig


class ShareCoordinatorConfig(NamedTuple):
    """The share coordinator's settings, with Kafka's defaults."""

    updates_per_snapshot: int = 500
    write_timeout_ms: int = 5_000
    load_buffer_bytes: int = 5 * 1024 * 1024
    prune_interval_ms: int = 300_000
    cold_snapshot_interval_ms: int = 300_000

    @classmethod
    def from_kafka_config(cls, config: KafkaConfig) -> ShareCoordinatorConfig:
        return cls(
            config.get_int("share.coordinator.snapshot.update.records.per.snapshot"),
            config.get_int("share.coordinator.write.timeout.ms"),
            config.get_int("share.coordinator.load.buffer.size"),
            config.get_int("share.coordinator.state.topic.prune.interval.ms"),
            config.get_int("share.coordinator.cold.partition.snapshot.interval.ms"),
        )
