"""Configurations of topics and brokers, with where each value comes from."""

from __future__ import annotations

from typing import Any

from odradek.broker.config.dynamic.view import Source
from odradek.broker.console.words import told
from odradek.client.admin.configs import describe_configs
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

SOURCES = {
    Source.TOPIC: "topic",
    Source.DYNAMIC_BROKER: "broker, dynamic",
    Source.DYNAMIC_DEFAULT: "cluster, dynamic",
    Source.STATIC: "broker's file",
    Source.DEFAULT: "default",
    Source.LOGGER: "broker's logger",
}
_TIMEOUT_MS = 3_000


def configs(client: ClusterClient, kind: int, name: str) -> Any:
    """Keys in order, or a text that says why there are none."""
    try:
        (result,) = describe_configs(client, kind, [name], None, _TIMEOUT_MS, include_documentation=True)
    except AuthenticationFailed:
        raise
    except (ConnectionFailed, ApiError) as error:
        return str(error)
    if result.error_code:
        return told(result.error_code, result.error_message)
    return [
        {
            "name": each.name,
            "value": None if each.is_sensitive else each.value,
            "sensitive": each.is_sensitive,
            "read_only": each.read_only,
            "source": SOURCES.get(each.config_source, "unknown"),
            "about": each.documentation,
        }
        for each in sorted(result.configs, key=lambda each: each.name)
    ]
