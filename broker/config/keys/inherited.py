"""Keys of topics and groups that override a key of the broker."""

from dataclasses import replace
from typing import Any

from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigKey, Importance


def inherited(name: str, broker_key: str, **differences: Any) -> ConfigKey:
    """A key with the type, default and rule of `broker_key`, except for the fields in `differences`."""
    source = BROKER_KEYS[broker_key]
    key = ConfigKey(name, source.type, source.default, Importance.MEDIUM, rule=source.rule, broker_key=broker_key)
    return replace(key, **differences)
