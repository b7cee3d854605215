"""The settings that apply to each share group: its group configs on top of the broker's."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from odradek.broker.config.group_config import ALL_GROUP_KEYS, group_default
from odradek.broker.config.keys.definition import ConfigError, ConfigType, parse_value
from odradek.broker.config.keys.share_group import SHARE_GROUP_KEYS, OffsetReset, bounds, parse_offset_reset
from odradek.broker.config.pace import Pace

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

logger = logging.getLogger("broker.config.share_settings")


class ShareSettings(NamedTuple):
    """The settings of one share group. The defaults are Kafka's."""

    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5_000
    lock_duration_ms: int = 30_000
    delivery_count_limit: int = 5
    max_record_locks: int = 2_000
    offset_reset: OffsetReset = OffsetReset("latest")
    reads_committed: bool = False
    allows_renewal: bool = True
    dead_letter_topic: str = ""
    copies_dead_letters: bool = False
    pace: Pace = Pace()


class ShareGroupSettings:
    """The settings by group id. Thread-safe."""

    def __init__(self, config: KafkaConfig) -> None:
        self._config = config
        self._defaults = self._resolve("", {})
        self._by_group: dict[str, ShareSettings] = {}

    def of(self, group_id: str) -> ShareSettings:
        """The settings that apply to the group now."""
        return self._by_group.get(group_id, self._defaults)

    def update(self, group_id: str, overrides: Mapping[str, str]) -> None:
        """Replace the group's configs."""
        settings = self._resolve(group_id, overrides)
        if settings == self._defaults:
            self._by_group.pop(group_id, None)
        else:
            self._by_group[group_id] = settings

    def _resolve(self, group_id: str, overrides: Mapping[str, str]) -> ShareSettings:
        values = {name: self._value(group_id, name, overrides.get(name)) for name in SHARE_GROUP_KEYS}
        others = (name for name in overrides if name in ALL_GROUP_KEYS and name.startswith("share.assign"))
        pace = {name: self._value(group_id, name, overrides[name]) for name in others}
        return ShareSettings(
            session_timeout_ms=values["share.session.timeout.ms"],
            heartbeat_interval_ms=values["share.heartbeat.interval.ms"],
            lock_duration_ms=values["share.record.lock.duration.ms"],
            delivery_count_limit=values["share.delivery.count.limit"],
            max_record_locks=values["share.partition.max.record.locks"],
            offset_reset=parse_offset_reset(values["share.auto.offset.reset"]),
            reads_committed=values["share.isolation.level"] == "read_committed",
            allows_renewal=values["share.renew.acknowledge.enable"],
            dead_letter_topic=values["errors.deadletterqueue.topic.name"],
            copies_dead_letters=values["errors.deadletterqueue.copy.record.enable"],
            pace=Pace.of_broker(self._config, "share").overridden("share", pace),
        )

    def _value(self, group_id: str, name: str, text: str | None) -> Any:
        """The typed value of a group's config: its override if that is valid, or else the default.

        An override that is outside this broker's bounds counts as the nearest bound.
        """
        key = ALL_GROUP_KEYS[name]
        if text is not None:
            try:
                value = parse_value(key, text)
            except ConfigError as error:
                logger.warning("ignoring a config of group %r: %s", group_id, error)
            else:
                if key.type is not ConfigType.INT:
                    return value
                low, high = (self._config.get_int(bound) for bound in bounds(key))
                return max(low, min(high, value))
        return group_default(key, self._config)


def share_warnings(config: KafkaConfig) -> Iterator[str]:
    """A line for each broker default that contradicts another. Kafka does not start then; here the default applies."""
    for key in SHARE_GROUP_KEYS.values():
        if key.type is ConfigType.INT and key.broker_key is not None:
            low, high = bounds(key)
            if not config[low] <= config[key.broker_key] <= config[high]:
                yield (
                    f"{key.broker_key} ({config[key.broker_key]}) is not between {low} ({config[low]}) and {high} "
                    f"({config[high]}); it applies to share groups that do not set {key.name}"
                )
    if config["group.share.session.timeout.ms"] <= config["group.share.heartbeat.interval.ms"]:
        yield (
            "group.share.session.timeout.ms is not greater than group.share.heartbeat.interval.ms, so members of share "
            "groups are removed between their heartbeats"
        )
