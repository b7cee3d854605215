"""The rules for the settings of tiered storage. Where Kafka 3.9 has the same rule, the message is Kafka's."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import Any

from odradek.broker.config.keys.definition import ConfigError, ForbiddenConfigError, invalid
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import first_few

logger = logging.getLogger("broker.config.tiering")

SWITCH = "remote.log.storage.system.enable"
STORE = "odradek.remote.store"
_AS_TOTAL = -2


def is_tiered(overrides: Mapping[str, str]) -> bool:
    """Whether a topic with these overrides is tiered. The key has no default on the broker."""
    return overrides.get("remote.storage.enable", "").strip().lower() == "true"


def needs_switch(name: str) -> bool:
    """Whether a broker key has no effect while tiered storage is off."""
    return name != SWITCH and name.startswith(("remote.", "log.local.retention.", "odradek.remote."))


def check_topic(values: Mapping[str, Any], *, has_store: bool, has_feature: bool, was_tiered: bool) -> None:
    """Check the typed values of all keys of a topic. Raises `ConfigError`."""
    if values["remote.storage.enable"]:
        _check_tiered(values, has_store, has_feature)
    elif was_tiered and not values["remote.log.delete.on.disable"]:
        raise ForbiddenConfigError(
            "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data "
            "and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want "
            "to disable remote storage and delete all remote data, please set "
            "`remote.storage.enable=false,remote.log.delete.on.disable=true`."
        )
    elif not has_feature and (values["remote.log.copy.disable"] or values["remote.log.delete.on.disable"]):
        raise ForbiddenConfigError(
            "It is invalid to set `remote.log.delete.on.disable` or `remote.log.copy.disable` under Zookeeper's mode."
        )


def _check_tiered(values: Mapping[str, Any], has_store: bool, has_feature: bool) -> None:
    if not has_store:
        raise ConfigError(
            "Tiered Storage functionality is disabled in the broker. "
            "Topic cannot be configured with remote log storage."
        )
    if not has_feature:
        raise ForbiddenConfigError(
            "remote.storage.enable needs the tiered-storage feature, which is disabled on this cluster; enable it with "
            "`odradek features enable tiered-storage`"
        )
    if "compact" in values["cleanup.policy"]:
        raise ConfigError("Remote log storage is unsupported for the compacted topics")
    limits = [(name, values[name], values[f"local.{name}"]) for name in ("retention.bytes", "retention.ms")]
    for name, total, local in limits:
        if total < 0 or local == _AS_TOTAL:
            continue
        if local == -1:
            raise invalid(f"local.{name}", local, f"Value must not be -1 as {name} value is set as {total}.")
        if local > total:
            raise invalid(f"local.{name}", local, f"Value must not be more than {name} property value: {total}")
    for name, total, local in limits:
        if values["remote.log.copy.disable"] and local not in (_AS_TOTAL, total):
            raise ForbiddenConfigError(
                f"When `remote.log.copy.disable` is set to true, the `local.{name}` and `{name}` must be set to the "
                "identical value because there will be no more logs copied to the remote storage."
            )


def refuse_internal(topic: str, overrides: Mapping[str, str]) -> None:
    """Raises INVALID_CONFIG for a tiered internal topic: coordinators load their state from the disk."""
    if topic in INTERNAL_TOPICS and is_tiered(overrides):
        raise ApiError(ErrorCode.INVALID_CONFIG, f"The internal topic {topic} cannot be tiered.")


def refuse_start(tiered_topics: Iterable[str]) -> None:
    """Raise `ConfigError` if there is a tiered topic. It is for a broker that starts with tiered storage off."""
    if topics := sorted(tiered_topics):
        raise ConfigError(
            "You have to delete all topics with the property remote.storage.enable=true before disabling tiered "
            f"storage cluster-wide: {first_few(topics)}. "
            f"To keep them, set {SWITCH}=true and {STORE}"
        )


def report_missing_store(topic: str, overrides: Mapping[str, str]) -> None:
    """Log an error if a topic is tiered. It is for a running broker with tiered storage off."""
    if is_tiered(overrides):
        logger.error(
            "topic %s is tiered, but this broker has no remote store: its replicas here upload nothing, apply no "
            "retention and cannot use remote segments; set %s=true and %s, and restart the broker",
            topic, SWITCH, STORE,
        )  # fmt: skip
