"""Settings of the consumer protocol, in the units of their keys, and what a group's own configs override."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING

from odradek.broker.config.group_config import ALL_GROUP_KEYS, HEARTBEAT_INTERVAL_MS, SESSION_TIMEOUT_MS
from odradek.broker.config.kafka4 import MIGRATION_POLICY, PROTOCOLS, never, value_of
from odradek.broker.config.keys.definition import ConfigError, parse_value
from odradek.broker.config.pace import Pace
from odradek.broker.coordinators.groups.assignment.assignors import ASSIGNORS, configured
from odradek.broker.coordinators.groups.assignment.assignors.spec import Assignor

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

logger = logging.getLogger("broker.coordinators.groups.consumer.config")


class MigrationPolicy(Enum):
    """Which way a group with members may change its protocol."""

    DISABLED = "disabled"
    UPGRADE = "upgrade"
    DOWNGRADE = "downgrade"
    BIDIRECTIONAL = "bidirectional"

    @property
    def allows_upgrade(self) -> bool:
        return self in (MigrationPolicy.UPGRADE, MigrationPolicy.BIDIRECTIONAL)

    @property
    def allows_downgrade(self) -> bool:
        return self in (MigrationPolicy.DOWNGRADE, MigrationPolicy.BIDIRECTIONAL)


@dataclass(frozen=True, slots=True)
class ConsumerGroupConfig:
    """The settings of the consumer protocol, with Kafka's defaults.

    The first of `assignors` is for groups whose members name none.
    """

    is_enabled: bool = False
    session_timeout_ms: int = 45_000
    heartbeat_interval_ms: int = 5_000
    max_size: int = 2**31 - 1
    assignors: Mapping[str, Assignor] = field(default_factory=lambda: ASSIGNORS)
    migration_policy: MigrationPolicy = MigrationPolicy.DISABLED
    # What holds in place of `is_enabled` and `migration_policy` once the `kafka4` feature is on.
    is_enabled_with_kafka4: bool = True
    migration_policy_with_kafka4: MigrationPolicy = MigrationPolicy.BIDIRECTIONAL
    has_kafka4: Callable[[], bool] = never
    regex_refresh_interval_ms: int = 600_000
    pace: Pace = field(default_factory=Pace)

    @property
    def is_served(self) -> bool:
        """Whether the protocol is served now."""
        return self.is_enabled_with_kafka4 if self.has_kafka4() else self.is_enabled

    @property
    def current_migration_policy(self) -> MigrationPolicy:
        """The policy that applies now."""
        return self.migration_policy_with_kafka4 if self.has_kafka4() else self.migration_policy

    @classmethod
    def from_kafka_config(cls, config: KafkaConfig, has_kafka4: Callable[[], bool] = never) -> ConsumerGroupConfig:
        """Read the settings from the broker's config.

        Raises ConfigError for conflicting values or an unknown assignor.
        """
        try:
            assignors = configured(list(config["group.consumer.assignors"]))
        except ValueError as error:
            raise ConfigError(str(error)) from None
        return cls(
            is_enabled=is_enabled(config),
            session_timeout_ms=_within(config, "session.timeout.ms"),
            heartbeat_interval_ms=_within(config, "heartbeat.interval.ms"),
            max_size=config.get_int("group.consumer.max.size"),
            assignors=assignors,
            migration_policy=MigrationPolicy(config.get_str("group.consumer.migration.policy").lower()),
            is_enabled_with_kafka4="consumer" in value_of(config, PROTOCOLS, has_kafka4=True),
            migration_policy_with_kafka4=MigrationPolicy(value_of(config, MIGRATION_POLICY, has_kafka4=True).lower()),
            has_kafka4=has_kafka4,
            regex_refresh_interval_ms=config.get_int("group.consumer.regex.refresh.interval.ms"),
            pace=Pace.of_broker(config, "consumer"),
        )


def is_enabled(config: KafkaConfig) -> bool:
    """Whether the broker serves the consumer protocol even without the `kafka4` feature."""
    return "consumer" in config["group.coordinator.rebalance.protocols"]


def _within(config: KafkaConfig, name: str) -> int:
    value = config.get_int(f"group.consumer.{name}")
    low, high = config.get_int(f"group.consumer.min.{name}"), config.get_int(f"group.consumer.max.{name}")
    if not low <= value <= high:
        raise ConfigError(f"group.consumer.{name}: {value} is not between {low} and {high}")
    return value


class GroupOverrides:
    """The broker's settings, and what groups have instead. Thread-safe: a group's overrides are replaced as a whole."""

    def __init__(self, config: ConsumerGroupConfig) -> None:
        self._config = config
        self._by_group: dict[str, dict[str, int]] = {}

    def on_change(self, group_id: str, overrides: Mapping[str, str]) -> None:
        """Replace all overrides of a group. An invalid value is logged and ignored."""
        values: dict[str, int] = {}
        for name, text in overrides.items():
            try:
                if name in ALL_GROUP_KEYS and name.startswith("consumer."):
                    values[name] = parse_value(ALL_GROUP_KEYS[name], text)
            except ConfigError as error:
                logger.error("group %s: ignoring an invalid stored config: %s", group_id, error)
        if values:
            self._by_group[group_id] = values
        else:
            self._by_group.pop(group_id, None)

    def session_timeout_ms(self, group_id: str) -> int:
        """How long a member of the consumer protocol may be silent."""
        return self._get(group_id, SESSION_TIMEOUT_MS, self._config.session_timeout_ms)

    def heartbeat_interval_ms(self, group_id: str) -> int:
        """What members are told to beat at."""
        return self._get(group_id, HEARTBEAT_INTERVAL_MS, self._config.heartbeat_interval_ms)

    def pace(self, group_id: str) -> Pace:
        """When and where the group's assignments are computed."""
        return self._config.pace.overridden("consumer", self._by_group.get(group_id, {}))

    def _get(self, group_id: str, name: str, default: int) -> int:
        found = self._by_group.get(group_id)
        return default if found is None else found.get(name, default)
