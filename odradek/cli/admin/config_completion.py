"""Shell completion of config keys, for the entity that the command line names so far."""

from __future__ import annotations

from collections.abc import Mapping

import click

from odradek.broker.config.group_config import ALL_GROUP_KEYS
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import ConfigKey
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.cli.admin.config_entities import chosen
from odradek.client.errors import CommandError

_KEYS: dict[str, Mapping[str, ConfigKey]] = {"topics": TOPIC_KEYS, "groups": ALL_GROUP_KEYS, "brokers": BROKER_KEYS}


def complete_key(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """The keys that start with `incomplete`. The cluster is not asked."""
    try:
        kind = chosen(context.params).kind
    except CommandError:
        return []
    return sorted(name for name in _KEYS.get(kind.name, ()) if name.startswith(incomplete))


def complete_assignment(context: click.Context, parameter: click.Parameter, incomplete: str) -> list[str]:
    """As `complete_key`, for `KEY=VALUE`."""
    return [f"{name}=" for name in complete_key(context, parameter, incomplete)]
