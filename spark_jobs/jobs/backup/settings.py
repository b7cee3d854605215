"""Which settings of a topic are archived, and which of them a restored topic gets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from odradek.client.admin.configs import TOPIC_RESOURCE, alter_configs
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode

_OF_THE_TOPIC, _BUILT_IN = 1, 5  # the sources of a config
_POLICY, _RETENTION_MS, _RETENTION_BYTES = "cleanup.policy", "retention.ms", "retention.bytes"
# They say what a topic holds, so they are its own even if the brokers' configuration supplies them.
_ALSO_INHERITED = {_POLICY, _RETENTION_MS, _RETENTION_BYTES, "message.timestamp.type", "max.message.bytes"}
_OF_THE_CLUSTER = ("leader.replication.throttled.", "follower.replication.throttled.", "remote.", "local.retention.")


class Extent(NamedTuple):
    """Of restored records. The sizes are upper bounds."""

    oldest_ms: int
    largest_bytes: int
    partition_bytes: int

    @classmethod
    def covering(cls, parts: Iterable[Extent]) -> Extent:
        oldest, largest, sizes = zip(*parts, strict=True)
        return cls(min(oldest), max(largest), max(sizes))


def archived_settings(configs: list[Any]) -> dict[str, str]:
    """From the configs of a topic as DescribeConfigs returns them."""
    return {
        each.name: each.value
        for each in configs
        if each.value is not None
        and (each.config_source == _OF_THE_TOPIC or (each.name in _ALSO_INHERITED and each.config_source != _BUILT_IN))
    }


def left_out(settings: Mapping[str, str], extent: Extent | None, replicas: int, now_ms: int) -> dict[str, str]:
    """The settings that a restored topic must not get, each with the reason. An empty topic has no extent."""
    reasons = {name: "it belongs to the old cluster" for name in settings if name.startswith(_OF_THE_CLUSTER)}
    if int(settings.get("min.insync.replicas", 1)) > replicas:
        reasons["min.insync.replicas"] = f"the topic's replication factor is {replicas}"
    if extent is not None and settings.get(_POLICY) != "compact":
        for name, needed in ((_RETENTION_MS, now_ms - extent.oldest_ms), (_RETENTION_BYTES, extent.partition_bytes)):
            if 0 <= int(settings.get(name, -1)) <= needed:
                reasons[name] = "it would delete restored records"
    return reasons


def apply_settings(client: ClusterClient, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Returns the settings that the brokers refuse, each with the reason. Raises ApiError and OSError."""

    def refusal(*names: str) -> str | None:
        code, message = alter_configs(client, TOPIC_RESOURCE, topic, [(name, settings[name]) for name in names])
        return (message or ErrorCode.of(code).name) if code else None

    if not settings or refusal(*settings) is None:
        return {}
    # A retention may be harmless only under its policy.
    together = [name for name in (_POLICY, _RETENTION_MS, _RETENTION_BYTES) if name in settings]
    steps = [together, *([name] for name in settings if name not in together)]
    return {name: reason for names in steps if names and (reason := refusal(*names)) for name in names}
