"""The group configs of share groups (KIP-932), with Kafka 4.4's defaults and rules."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import NamedTuple

from odradek.broker.config.keys.broker import inherited
from odradek.broker.config.keys.definition import ConfigKey, ConfigType, Importance, at_least, invalid

_DURATION = re.compile(r"by_duration:P(?=.)(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{0,9})?)S)?)?", re.I)
_UNITS_MS = (86_400_000, 3_600_000, 60_000, 1_000)


class OffsetReset(NamedTuple):
    """Where a share partition starts: `earliest`, `latest`, or `by_duration` so many ms ago."""

    strategy: str
    duration_ms: int = 0


def parse_offset_reset(text: str) -> OffsetReset:
    """Parse a value of `share.auto.offset.reset`. Raises ValueError for anything else."""
    if text in ("earliest", "latest"):
        return OffsetReset(text)
    match = _DURATION.fullmatch(text)
    if match is None or not text.startswith("by_duration:") or len(text) > 64:
        raise ValueError(
            "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS.>'."
        )
    parts = zip(match.groups("0"), _UNITS_MS, strict=True)
    return OffsetReset("by_duration", int(sum(float(count) * unit for count, unit in parts)))


def _offset_reset(name: str, value: object) -> None:
    try:
        parse_offset_reset(str(value))
    except ValueError as error:
        raise invalid(name, value, str(error)) from None


def _bounded(name: str, least: int) -> ConfigKey:
    return inherited(name, f"group.{name}", rule=at_least(least))


def bounds(key: ConfigKey) -> tuple[str, str]:
    """The broker keys that hold the minimum and the maximum of a group config with a broker default."""
    group_type, _, short = key.name.partition(".")
    return f"group.{group_type}.min.{short}", f"group.{group_type}.max.{short}"


_STRING, _BOOLEAN, _MEDIUM = ConfigType.STRING, ConfigType.BOOLEAN, Importance.MEDIUM
_KEYS = (
    ConfigKey("errors.deadletterqueue.copy.record.enable", _BOOLEAN, "false", _MEDIUM),
    ConfigKey("errors.deadletterqueue.topic.name", _STRING, "", _MEDIUM),
    ConfigKey("share.auto.offset.reset", _STRING, "latest", _MEDIUM, rule=_offset_reset),
    _bounded("share.delivery.count.limit", 2),
    _bounded("share.heartbeat.interval.ms", 1),
    inherited("share.isolation.level", "odradek.share.isolation.level"),
    _bounded("share.partition.max.record.locks", 100),
    _bounded("share.record.lock.duration.ms", 1_000),
    ConfigKey("share.renew.acknowledge.enable", _BOOLEAN, "true", _MEDIUM),
    _bounded("share.session.timeout.ms", 1),
)
SHARE_GROUP_KEYS = {key.name: replace(key, kafka4=True) for key in _KEYS}
