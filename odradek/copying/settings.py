"""The settings that are in effect on a topic, and which of them its copy gets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from odradek.client.admin.configs import DEFAULT_CONFIG, TOPIC_RESOURCE, alter_configs, describe_configs
from odradek.client.admin.origins import is_odradek
from odradek.client.admin.topics import new_topic, try_topics
from odradek.cluster_file.translation import CONTENT_DEFAULTS, translated
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode

POLICY, RETENTION_MS, RETENTION_BYTES = "cleanup.policy", "retention.ms", "retention.bytes"
SIZE_LIMIT, TIMESTAMP_TYPE = "max.message.bytes", "message.timestamp.type"
TOMBSTONE_MS = "delete.retention.ms"
UNLIMITED = "-1"
KAFKAS_WEEK = (RETENTION_MS, "604800000")
"""The default retention. Since nobody has chosen it, it does not shorten that of a mirror or a restored archive."""
LIMITS = (RETENTION_MS, RETENTION_BYTES, SIZE_LIMIT, TOMBSTONE_MS, "min.compaction.lag.ms")
"""The higher one of these is, the more a topic holds."""
DECIDING = (POLICY, *LIMITS)
"""These decide which records a topic keeps, so a copy cannot go without one."""
_OF_THE_CLUSTER = (
    "leader.replication.throttled.",
    "follower.replication.throttled.",
    "remote.log.copy.disable",
    "remote.log.delete.on.disable",
)
_OF_TIERING = ("remote.", "local.retention.")
_OF_THE_TOPIC = 1  # the source of a config
_TOPICS_PER_REQUEST = 250


class TopicSettings(NamedTuple):
    """What is set on a topic itself, and those of the brokers' defaults that decide which records it holds."""

    own: dict[str, str]
    inherited: dict[str, str]

    @classmethod
    def of(cls, configs: Iterable[Any]) -> TopicSettings:
        """Sort a topic's configs, as DescribeConfigs or CreateTopics returns them."""
        found = cls({}, {})
        for each in configs:
            if each.value is not None and each.config_source == _OF_THE_TOPIC:
                found.own[each.name] = each.value
            elif each.value is not None and each.name in CONTENT_DEFAULTS:
                found.inherited[each.name] = each.value
        return found

    @property
    def in_effect(self) -> dict[str, str]:
        return self.inherited | self.own

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.in_effect.get(POLICY, "")

    def retention(self, name: str) -> int | None:
        """The value of `retention.ms` or `retention.bytes`, or None if that deletes nothing."""
        settings = self.in_effect
        value = int(settings.get(name, UNLIMITED))
        return value if value >= 0 and "delete" in settings.get(POLICY, "delete") else None

    def translated(self) -> TopicSettings:
        """Return the settings that mean the same here as these do on another broker than Odradek."""
        before = self.in_effect
        found = translated(before)
        own = {name: it for name, it in found.items() if name in self.own or name not in before or it != before[name]}
        inherited = {name: it for name, it in found.items() if name not in own}
        return TopicSettings(own, inherited)

    def to_set(self, present: Mapping[str, str]) -> dict[str, str]:
        """What a topic with the `present` settings in effect must be given to behave like this one."""
        return {name: value for name, value in self.inherited.items() if present.get(name) != value} | self.own


class Extent(NamedTuple):
    """The age and size of a topic's copied records. The sizes are upper bounds."""

    oldest_ms: int
    largest_bytes: int
    partition_bytes: int

    @classmethod
    def covering(cls, parts: Iterable[Extent]) -> Extent:
        oldest, largest, sizes = zip(*parts, strict=True)
        return cls(min(oldest), max(largest), max(sizes))


def read_settings(client: ClusterClient, topics: Iterable[str]) -> tuple[dict[str, TopicSettings], dict[str, ApiError]]:
    """Return the settings of the topics, and the errors of those that the brokers refuse. Raises OSError.

    Those of another broker than Odradek are translated.
    """
    found, refused = _described(client, topics)
    if found and not is_odradek(client):
        found = {name: each.translated() for name, each in found.items()}
    return found, refused


def _described(client: ClusterClient, topics: Iterable[str]) -> tuple[dict[str, TopicSettings], dict[str, ApiError]]:
    found, refused = {}, {}
    names = sorted(topics)
    parts = (names[first : first + _TOPICS_PER_REQUEST] for first in range(0, len(names), _TOPICS_PER_REQUEST))
    for result in (each for part in parts for each in describe_configs(client, TOPIC_RESOURCE, part)):
        name, code = result.resource_name, ErrorCode.of(result.error_code)
        if code:
            refused[name] = ApiError(code, f"configs of {name}: {result.error_message or code.name}")
        else:
            found[name] = TopicSettings.of(result.configs)
    return found, refused


def settings_of(client: ClusterClient, topic: str) -> TopicSettings:
    """Return the settings of a copy as its brokers spell them, to tell what must be set. Raises ApiError, OSError."""
    found, refused = _described(client, [topic])
    if refused:
        raise refused[topic]
    return found[topic]


class Defaults(NamedTuple):
    """What a new topic would inherit."""

    settings: dict[str, str]
    counts_from_arrival: bool = False
    """Whether nobody has set a retention. On Odradek, the built-in one counts from the arrival of a record."""


def default_settings(client: ClusterClient, topic: str) -> Defaults:
    """Return what a new topic of this name would inherit; nothing if it exists, or if the login may not know."""
    (result,) = try_topics(client, [new_topic(topic, 1, 1)])
    configs = result.configs or ()
    is_built_in = any(each.name == RETENTION_MS and each.config_source == DEFAULT_CONFIG for each in configs)
    return Defaults(TopicSettings.of(configs).inherited, is_built_in)


def portable(settings: Mapping[str, str], *, is_tiered: bool = False) -> dict[str, str]:
    """Return the settings without those of the old cluster. Only a copy that `is_tiered` gets those of tiering."""
    dropped = _OF_THE_CLUSTER if is_tiered else (*_OF_THE_CLUSTER, *_OF_TIERING)
    return {name: value for name, value in settings.items() if not name.startswith(dropped)}


def expiring(settings: Mapping[str, str], extent: Extent, now_ms: int) -> list[str]:
    """Return the names of the retentions that would delete some of the copied records at once."""
    needed = {RETENTION_MS: now_ms - extent.oldest_ms, RETENTION_BYTES: extent.partition_bytes}
    deleting = () if settings.get(POLICY) == "compact" else needed
    return [name for name in deleting if 0 <= int(settings.get(name, UNLIMITED)) <= needed[name]]


def left_out(settings: Mapping[str, str], extent: Extent | None, replicas: int, now_ms: int) -> dict[str, str]:
    """Return the settings that a copy must not get, each with the reason. Without an extent, any retention is safe."""
    kept = portable(settings)
    reasons = {name: "it belongs to the old cluster" for name in settings if name not in kept}
    if int(settings.get("min.insync.replicas", 1)) > replicas:
        reasons["min.insync.replicas"] = f"the topic's replication factor is {replicas}"
    if extent is not None:
        reasons |= dict.fromkeys(expiring(settings, extent, now_ms), "it would delete restored records")
    return reasons


def for_copy(
    settings: TopicSettings, present: Mapping[str, str], extent: Extent | None, replicas: int, now_ms: int
) -> tuple[dict[str, str], dict[str, str]]:
    """Return what to set on a copy that has the `present` settings in effect, and the reasons of `left_out`.

    A retention that is withheld becomes unlimited, because the target's default could delete the records as well.
    """
    reasons = left_out(settings.in_effect, extent, replicas, now_ms)
    wanted = {name: value for name, value in settings.to_set(present).items() if name not in reasons}
    return wanted | {name: UNLIMITED for name in (RETENTION_MS, RETENTION_BYTES) if name in reasons}, reasons


def apply_settings(client: ClusterClient, topic: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Set a topic's settings, and return those that the brokers refuse, with reasons. Raises ApiError and OSError."""

    def refusal(*names: str) -> str | None:
        code, message = alter_configs(client, TOPIC_RESOURCE, topic, [(name, settings[name]) for name in names])
        return (message or ErrorCode.of(code).name) if code else None

    if not settings or refusal(*settings) is None:
        return {}
    # A retention may be harmless only under its policy.
    together = [name for name in (POLICY, RETENTION_MS, RETENTION_BYTES) if name in settings]
    steps = [*([name] for name in settings if name not in together), together]
    return {name: reason for names in steps if names and (reason := refusal(*names)) for name in names}
