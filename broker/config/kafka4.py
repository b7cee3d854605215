"""What the `kafka4` feature changes in the configuration: the keys that exist, and two defaults."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigKey, ForbiddenConfigError, parse_value

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

NEEDS_KAFKA4 = "the kafka4 feature, which is disabled on this cluster; enable it with `odradek features enable kafka4`"
"""Ends every message about something that is refused for that reason."""

PROTOCOLS = "group.coordinator.rebalance.protocols"
MIGRATION_POLICY = "group.consumer.migration.policy"
KAFKA4_DEFAULTS = {PROTOCOLS: "classic,consumer", MIGRATION_POLICY: "bidirectional"}


def never() -> bool:
    """Return False. It stands in for `has_kafka4` where there is no cluster to ask."""
    return False


def value_of(config: KafkaConfig, name: str, *, has_kafka4: bool) -> Any:
    """The typed value of a broker key in a cluster with or without the feature."""
    if has_kafka4 and name in KAFKA4_DEFAULTS and name not in config.originals:
        return parse_value(BROKER_KEYS[name], KAFKA4_DEFAULTS[name])
    return config[name]


def check_available(names: Iterable[str], keys: Mapping[str, ConfigKey], *, has_kafka4: bool) -> None:
    """Raises `ForbiddenConfigError` for a key that needs the feature while that is disabled."""
    for name in names:
        if name in keys and keys[name].kafka4 and not has_kafka4:
            raise ForbiddenConfigError(f"{name} needs {NEEDS_KAFKA4}")


def consumer_protocol_switch(config: KafkaConfig) -> str:
    """What the consumer protocol needs on a broker that does not serve it; it follows the word "needs"."""
    if PROTOCOLS in config.originals:
        return f"`consumer` in the broker config {PROTOCOLS}, which is set to {config.originals[PROTOCOLS]!r}"
    return NEEDS_KAFKA4
