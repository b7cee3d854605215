"""Configs of consumer groups (KIP-848) and share groups (KIP-932): overrides on top of the broker's defaults."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from odradek.broker.config.honoured import NOT_HONOURED, Unkept
from odradek.broker.config.kafka4 import check_available
from odradek.broker.config.keys.broker import inherited
from odradek.broker.config.keys.definition import ConfigError, ConfigKey, ConfigType, parse_value
from odradek.broker.config.keys.share_group import SHARE_GROUP_KEYS, bounds
from odradek.broker.config.keys.topic import TOPIC_KEYS

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

SESSION_TIMEOUT_MS = "consumer.session.timeout.ms"
HEARTBEAT_INTERVAL_MS = "consumer.heartbeat.interval.ms"

GROUP_KEYS = {name: inherited(name, f"group.{name}") for name in (SESSION_TIMEOUT_MS, HEARTBEAT_INTERVAL_MS)}
"""Those of consumer groups that need no feature."""

_TYPES = ("consumer", "share")
_ASSIGNMENT_KEYS = {
    name: inherited(name, f"group.{name}", kafka4=True)
    for group_type in _TYPES
    for name in (f"{group_type}.assignment.interval.ms", f"{group_type}.assignor.offload.enable")
}
ALL_GROUP_KEYS = {**GROUP_KEYS, **SHARE_GROUP_KEYS, **_ASSIGNMENT_KEYS}
TOPIC_AND_GROUP_KEYS = (*TOPIC_KEYS, *ALL_GROUP_KEYS)
"""The names of the configs that a cluster file can set."""
GROUP_NOT_HONOURED: dict[str, Unkept] = {
    name: NOT_HONOURED[key.broker_key] for name, key in ALL_GROUP_KEYS.items() if key.broker_key in NOT_HONOURED
}
"""Those whose broker key is not honoured."""

_DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"


def group_default(key: ConfigKey, config: KafkaConfig) -> Any:
    """The typed value of a group config that a group does not override."""
    return parse_value(key, key.default) if key.broker_key is None else config[key.broker_key]


def validate_group_overrides(overrides: Mapping[str, str], config: KafkaConfig, *, has_kafka4: bool = False) -> None:
    """Check all overrides of a group, in Kafka's order. Raises `ConfigError` for an unknown name, a bad value, one
    that the broker does not allow, or a session that ends before the next heartbeat."""
    for name in overrides:
        if name not in ALL_GROUP_KEYS:
            reason = "; streams groups are not supported" if name.startswith("streams.") else ""
            raise ConfigError(f"Unknown group config name: {name}{reason}")
    check_available(overrides, ALL_GROUP_KEYS, has_kafka4=has_kafka4)
    values = {name: parse_value(ALL_GROUP_KEYS[name], text) for name, text in overrides.items()}
    for name, value in sorted(values.items()):
        if ALL_GROUP_KEYS[name].type is ConfigType.INT:
            low, high = map(config.get_int, bounds(ALL_GROUP_KEYS[name]))
            if not low <= value <= high:
                raise ConfigError(f"{name} must be in the range {low} to {high} inclusive.")
    for group_type in _TYPES:
        names = f"{group_type}.session.timeout.ms", f"{group_type}.heartbeat.interval.ms"
        session, heartbeat = (values.get(name, group_default(ALL_GROUP_KEYS[name], config)) for name in names)
        if session <= heartbeat and not values.keys().isdisjoint(names):
            raise ConfigError(f"{names[0]} must be greater than {names[1]}")
    if values.get(_DEAD_LETTER_TOPIC, "").startswith("__"):
        raise ConfigError(f"{_DEAD_LETTER_TOPIC}: DLQ topic name must not start with '__'")


def group_warnings(overrides: Mapping[str, str]) -> Iterator[str]:
    """A line for each of a group's configs that is not honoured."""
    for name in overrides:
        if name in GROUP_NOT_HONOURED:
            yield f"{name} is not honoured: {GROUP_NOT_HONOURED[name].instead}"
