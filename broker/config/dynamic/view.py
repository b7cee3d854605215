"""Configs as DescribeConfigs shows them: value, where it comes from, and what would apply without it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any

from odradek.broker.config import documentation
from odradek.broker.config.dynamic import loggers
from odradek.broker.config.group_config import ALL_GROUP_KEYS, group_default
from odradek.broker.config.honoured import ALLOW_IF_NO_ACL
from odradek.broker.config.kafka4 import KAFKA4_DEFAULTS, never, value_of
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.broker import BROKER_KEYS, synonyms_of
from odradek.broker.config.keys.client_metrics import CLIENT_METRICS_KEYS
from odradek.broker.config.keys.definition import ConfigKey, ConfigType, UpdateMode, shown, to_text
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.broker.config.topic_config import topic_defaults
from odradek.network.config_providers import has_placeholder


class Source(IntEnum):
    TOPIC = 1
    DYNAMIC_BROKER = 2
    DYNAMIC_DEFAULT = 3
    STATIC = 4
    DEFAULT = 5
    LOGGER = 6
    CLIENT_METRICS = 7
    GROUP = 8


@dataclass(frozen=True, slots=True)
class Synonym:
    name: str
    value: str | None
    source: Source


@dataclass(frozen=True, slots=True)
class ConfigEntry:
    """One line of an answer. `type` is 0 for a key that this broker does not know."""

    name: str
    value: str | None
    source: Source
    sensitive: bool = False
    read_only: bool = False
    type: int = 0
    synonyms: list[Synonym] = field(default_factory=list)
    documentation: str | None = None


class ConfigView:
    """Describes what applies on this broker. Reads only."""

    def __init__(self, config: KafkaConfig, has_kafka4: Callable[[], bool] = never) -> None:
        self._config = config
        self._has_kafka4 = has_kafka4

    def _available(self, keys: Mapping[str, ConfigKey]) -> Iterator[tuple[str, ConfigKey]]:
        has_kafka4 = self._has_kafka4()
        return ((name, key) for name, key in keys.items() if has_kafka4 or not key.kafka4)

    def topic_entries(self, overrides: Mapping[str, str]) -> list[ConfigEntry]:
        """Every topic config of a topic with these overrides."""
        defaults = topic_defaults(self._config)
        return [
            self._overridable_entry(key, overrides, defaults[name], Source.TOPIC, documentation.TOPIC[name])
            for name, key in self._available(TOPIC_KEYS)
        ]

    def with_overrides(self, inherited: Iterable[ConfigEntry], overrides: Mapping[str, str]) -> list[ConfigEntry]:
        """`topic_entries(overrides)`, from the result of `topic_entries({})`, which many topics can share."""
        return [
            self._overridable_entry(TOPIC_KEYS[each.name], overrides, "", Source.TOPIC, documentation.TOPIC[each.name])
            if each.name in overrides
            else each
            for each in inherited
        ]

    def group_entries(self, overrides: Mapping[str, str]) -> list[ConfigEntry]:
        """Every config of a group with these overrides."""
        defaults = {name: to_text(group_default(key, self._config), key.type) for name, key in ALL_GROUP_KEYS.items()}
        return [
            self._overridable_entry(key, overrides, defaults[name], Source.GROUP, documentation.GROUP[name])
            for name, key in self._available(ALL_GROUP_KEYS)
        ]

    def _overridable_entry(
        self, key: ConfigKey, overrides: Mapping[str, str], value: str, own: Source, told: str
    ) -> ConfigEntry:
        """The topic's or group's own value as it is understood, else `value`; what brokers were given is shown as it
        was typed."""
        if key.broker_key is not None:
            synonyms = list(self._synonyms(key.broker_key))
        else:
            synonyms = [Synonym(key.name, value, Source.DEFAULT)] if own is Source.GROUP else []
        if key.name in overrides:
            value = shown(key, overrides[key.name])
            synonyms.insert(0, Synonym(key.name, value, own))
        source = synonyms[0].source if synonyms else Source.DEFAULT
        return ConfigEntry(key.name, value, source, type=int(key.type), synonyms=synonyms, documentation=told)

    def broker_entries(self) -> list[ConfigEntry]:
        """Every config of this broker; keys that it does not know are shown without their value. Those that a file
        cannot set are shown while they are set, and as read only, as Kafka does."""
        entries = [
            self._broker_entry(key, value_of(self._config, name, has_kafka4=self._has_kafka4()))
            for name, key in self._available(BROKER_KEYS)
            if not key.internal and (key.mode is not UpdateMode.DYNAMIC_ONLY or self._is_dynamic(name))
        ]
        entries.extend(self._unknown_entries())
        return entries

    def _unknown_entries(self) -> Iterator[ConfigEntry]:
        """The entries of keys that this broker does not know, without their values, which may be secrets.

        Kafka treats `ALLOW_IF_NO_ACL` so too. Here it has the value in effect, which `odradek apply` needs.
        """
        levels = self._set_levels()
        for name in dict.fromkeys(name for _, values in levels for name in values if name not in BROKER_KEYS):
            value = str(self._config.allows_if_no_acl).lower() if name == ALLOW_IF_NO_ACL else None
            synonyms = [Synonym(name, None, source) for source, values in levels if name in values]
            yield ConfigEntry(name, value, synonyms[0].source, value is None, read_only=True, synonyms=synonyms)

    def _set_levels(self) -> list[tuple[Source, Mapping[str, str]]]:
        config = self._config
        return [
            (Source.DYNAMIC_BROKER, config.dynamic_broker),
            (Source.DYNAMIC_DEFAULT, config.dynamic_default),
            (Source.STATIC, config.originals),
        ]

    def is_sensitive(self, name: str) -> bool:
        """Whether a key's value is hidden: a password, or a URL from a config provider, which may hold a token."""
        is_provided = has_placeholder(self._config.unresolved.get(name, ""))
        return BROKER_KEYS[name].sensitive or (is_provided and name.endswith(".url"))

    def _is_dynamic(self, name: str) -> bool:
        return name in self._config.dynamic_broker or name in self._config.dynamic_default

    def _broker_entry(self, key: ConfigKey, value: Any) -> ConfigEntry:
        synonyms = list(self._synonyms(key.name))
        source = synonyms[0].source if synonyms else Source.DEFAULT
        sensitive = self.is_sensitive(key.name)
        text = None if value is None or sensitive else to_text(value, key.type)
        if key.mode is UpdateMode.DYNAMIC_ONLY:
            text = synonyms[0].value  # Kafka does not know its type here
        told = documentation.BROKER[key.name]
        return ConfigEntry(key.name, text, source, sensitive, _is_read_only(key), int(key.type), synonyms, told)

    def default_broker_entries(self, stored: Mapping[str, str]) -> list[ConfigEntry]:
        """The cluster-wide dynamic defaults only."""
        entries = []
        for name, value in stored.items():
            key = BROKER_KEYS.get(name)
            sensitive = key is None or key.sensitive
            text = None if sensitive else value
            synonym = Synonym(name, text, Source.DYNAMIC_DEFAULT)
            type_ = 0 if key is None else int(key.type)
            read_only = key is None or _is_read_only(key)
            told = documentation.BROKER.get(name)
            entries.append(
                ConfigEntry(name, text, Source.DYNAMIC_DEFAULT, sensitive, read_only, type_, [synonym], told)
            )
        return entries

    def _synonyms(self, name: str) -> Iterator[Synonym]:
        names = synonyms_of(name)
        defaults = _defaults(names) | (KAFKA4_DEFAULTS if self._has_kafka4() else {})
        levels = [*self._set_levels(), (Source.DEFAULT, defaults)]
        started = False
        for source, values in levels:
            for member in names:
                value = values.get(member)
                if value is None:
                    continue
                started = started or member == name
                if started:
                    yield Synonym(member, None if self.is_sensitive(member) else value, source)


def _is_read_only(key: ConfigKey) -> bool:
    return key.mode in (UpdateMode.READ_ONLY, UpdateMode.DYNAMIC_ONLY)


def _defaults(names: Iterable[str]) -> dict[str, str]:
    """Defaults by name; keys that a file cannot set have none to show."""
    keys = (BROKER_KEYS[name] for name in names)
    return {
        key.name: key.default for key in keys if key.mode is not UpdateMode.DYNAMIC_ONLY and key.default is not None
    }


def logger_entries() -> list[ConfigEntry]:
    """Loggers of this process with their effective levels."""
    return [ConfigEntry(name, level, Source.LOGGER) for name, level in loggers.levels().items()]


def client_metrics_entries(stored: Mapping[str, str]) -> list[ConfigEntry]:
    """What is set for a subscription; Kafka tells neither types nor defaults."""
    return [ConfigEntry(name, value, Source.CLIENT_METRICS, documentation="") for name, value in sorted(stored.items())]


def all_client_metrics_entries(stored: Mapping[str, str]) -> list[ConfigEntry]:
    """Every config of a subscription, with types and defaults, as Kafka 4 describes it."""
    entries = []
    for name, key in CLIENT_METRICS_KEYS.items():
        value = shown(key, stored[name]) if name in stored else key.default
        if value and key.type is ConfigType.LIST:
            value = ",".join(dict.fromkeys(value.split(",")))
        source = Source.CLIENT_METRICS if name in stored else Source.DEFAULT
        synonyms = [Synonym(name, value, source)] if name in stored else []
        text = documentation.CLIENT_METRICS[name]
        entries.append(ConfigEntry(name, value, source, type=int(key.type), synonyms=synonyms, documentation=text))
    return entries
