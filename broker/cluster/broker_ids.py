"""Keeps generated and stored broker ids within the protocol's range. A configured id is parsed as 32 bits already."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.brokers import MAX_BROKER_ID


def generated_id(config: KafkaConfig, zk: ZkClient) -> int:
    """Raises `ConfigError` if no id is left."""
    broker_id = zk.generate_broker_id(config.get_int("reserved.broker.max.id"))
    if broker_id > MAX_BROKER_ID:
        raise ConfigError(
            f"the generated broker id {broker_id} would be above {MAX_BROKER_ID}; lower reserved.broker.max.id"
        )
    return broker_id


def checked_id(stored: int, log_dirs: Iterable[str]) -> int:
    """Raises `ConfigError` if an earlier release has stored an id that cannot be used."""
    if stored > MAX_BROKER_ID:
        raise ConfigError(
            f"the stored broker id {stored} is above {MAX_BROKER_ID}; move meta.properties out of "
            f"{', '.join(log_dirs)}, and lower reserved.broker.max.id"
        )
    return stored
