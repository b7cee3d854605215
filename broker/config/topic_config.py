"""Topic configuration: a topic's overrides on top of the broker's defaults."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from odradek.broker.config.kafka4 import check_available
from odradek.broker.config.keys.broker import SYNONYMS
from odradek.broker.config.keys.definition import ForbiddenConfigError, parse_value, to_text
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.broker.config.tiering import SWITCH, check_topic

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig


def topic_defaults(config: KafkaConfig) -> dict[str, str]:
    """The text value of every topic key that this broker gives to a topic without overrides."""
    defaults: dict[str, str] = {}
    for name, key in TOPIC_KEYS.items():
        value: Any = None
        if key.broker_key is None:
            value = parse_value(key, key.default)
        elif key.broker_key in SYNONYMS:
            value = config.synonym_ms(key.broker_key)
        else:
            value = config[key.broker_key]
        defaults[name] = to_text(value, key.type)
    return defaults


def validate_topic_overrides(
    overrides: Mapping[str, str],
    config: KafkaConfig,
    *,
    has_kafka4: bool = False,
    has_tiering: bool = False,
    was_tiered: bool = False,
) -> None:
    """Check a topic's overrides. Raises `ConfigError` for an unknown name, a bad value or values that contradict."""
    check_available(overrides, TOPIC_KEYS, has_kafka4=has_kafka4)
    values: dict[str, Any] = {
        name: parse_value(TOPIC_KEYS[name], text) for name, text in topic_defaults(config).items()
    }
    for name, text in overrides.items():
        key = TOPIC_KEYS.get(name)
        if key is None:
            raise ForbiddenConfigError(f"Unknown topic config name: {name}")
        values[name] = parse_value(key, text)
    low, high = values["min.compaction.lag.ms"], values["max.compaction.lag.ms"]
    if low > high:
        raise ForbiddenConfigError(
            f"conflict topic config setting min.compaction.lag.ms ({low}) > max.compaction.lag.ms ({high})"
        )
    check_topic(values, has_store=config.get_bool(SWITCH), has_feature=has_tiering, was_tiered=was_tiered)
