"""Creates a target's topics with the source's partitions and settings, and keeps them in step. It deletes nothing."""

from __future__ import annotations

import math
from collections.abc import Mapping

from odradek.client.admin.configs import TOPIC_RESOURCE, alter_configs
from odradek.client.admin.topics import BROKER_DEFAULT, REGISTRY_TOPICS, add_partitions, create_topic
from odradek.cluster_file.translation import is_vendor_topic
from odradek.copying.settings import (
    KAFKAS_WEEK,
    LIMITS,
    POLICY,
    RETENTION_MS,
    TIMESTAMP_TYPE,
    UNLIMITED,
    TopicSettings,
    default_settings,
    read_settings,
    settings_of,
)
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.plurals import counted

_TIMEOUT_MS = 60_000
_OF_THE_BROKERS = ("__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata")
_INTERNAL = frozenset({*_OF_THE_BROKERS, "__remote_log_metadata", *REGISTRY_TOPICS})
# What belongs to one cluster, as MirrorMaker 2 leaves it out (KIP-545); the time of records stays as it is written.
_NOT_MIRRORED = frozenset(
    {
        "follower.replication.throttled.replicas",
        "leader.replication.throttled.replicas",
        "message.timestamp.difference.max.ms",
        "message.timestamp.before.max.ms",
        "message.timestamp.after.max.ms",
        TIMESTAMP_TYPE,
        "unclean.leader.election.enable",
        "min.insync.replicas",
    }
)


class TopicMismatchError(Exception):
    """The target's topic can't take the source's records as they are."""


def is_internal(name: str) -> bool:
    """Return whether a topic belongs to its cluster, its vendor or its registry, and is never copied as records."""
    return name in _INTERNAL or is_vendor_topic(name)


def replica_count(topic: TopicMetadata) -> int:
    """Return the smallest number of replicas, since a partition that is being moved has more than it is meant to."""
    return min((len(each.replicas) for each in topic.partitions.values()), default=1)


def bring_topics(
    source: ClusterClient, target: ClusterClient, names: Mapping[str, str], replication_factor: int = BROKER_DEFAULT
) -> list[str]:
    """Create or grow the topics that a mirror produces to, and set their settings. Returns what was done.

    `names` maps the source's names to the target's. Raises ApiError, and TopicMismatchError where the target has more
    partitions: a key's records would not be where its clients look for them.
    """
    done: list[str] = []
    if not names:
        return done
    here, there = source.metadata(names), target.metadata(names.values())
    settings, refused = read_settings(source, names)
    for name, copy in sorted(names.items()):
        if name in refused:
            raise refused[name]
        wanted, mirrored = len(here.topics[name].partitions), _mirrored(settings[name])
        known = there.topics.get(copy)
        if known is None or known.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            configs = _for_new_copy(mirrored, default_settings(target, copy).settings)
            done += create_copy(target, copy, wanted, replication_factor, configs)
            continue
        _check(known.error, None, copy)
        has = len(known.partitions)
        if has > wanted:
            raise TopicMismatchError(
                f"target topic {copy} has {has} partitions, more than the {wanted} of source topic {name}; choose "
                "another name with --prefix"
            )
        done += grow_copy(target, copy, has, wanted) + follow_settings(target, copy, mirrored)
    return done


def create_copy(
    target: ClusterClient, name: str, partitions: int, replication_factor: int, configs: Mapping[str, str]
) -> list[str]:
    """Create a topic unless it exists. Returns what was done, and raises ApiError."""
    try:
        is_new = create_topic(
            target, name, partitions, replication_factor, sorted(configs.items()), exist_ok=True, timeout_ms=_TIMEOUT_MS
        )
    except ApiError as error:
        raise ApiError(error.code, f"{name}: {error}") from None
    return [f"{name} was created with {counted(partitions, 'partition')}"] if is_new else []


def grow_copy(target: ClusterClient, name: str, has: int, wanted: int) -> list[str]:
    """Add the partitions that a topic lacks. Returns what was done, and raises ApiError."""
    if has >= wanted:
        return []
    try:
        add_partitions(target, name, wanted, _TIMEOUT_MS)
    except ApiError as error:
        raise ApiError(error.code, f"{name}: {error}") from None
    return [f"{name} grew from {has} to {wanted} partitions"]


def follow_settings(target: ClusterClient, name: str, source: TopicSettings) -> list[str]:
    """Give an existing copy the settings of its source. Returns what was done, and raises ApiError."""
    if not (changed := changes_for(settings_of(target, name), source)):
        return []
    _check(*alter_configs(target, TOPIC_RESOURCE, name, changed.items()), f"configs of {name}")
    return [f"{name} has new configs: {', '.join(changed)}"]


def changes_for(copy: TopicSettings, source: TopicSettings) -> dict[str, str]:
    """Return what to set on an existing copy.

    A default of the source's brokers counts only if the copy then holds more, because it may be meant to.
    """
    present = copy.in_effect
    raised = {
        name: value
        for name, value in source.inherited.items()
        if name in LIMITS and name in present and _limit(value) > _limit(present[name])
    }
    if source.inherited.get(POLICY) == "compact" and copy.inherited.get(POLICY, "compact") != "compact":
        raised[POLICY] = "compact"
    return raised | {name: value for name, value in sorted(source.own.items()) if copy.own.get(name) != value}


def _for_new_copy(source: TopicSettings, defaults: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a new copy, which would inherit these `defaults`."""
    if _limit(defaults.get(RETENTION_MS, UNLIMITED)) > _limit(KAFKAS_WEEK[1]):
        source = source._replace(inherited=dict(source.inherited.items() - {KAFKAS_WEEK}))
    return source.to_set(defaults)


def _limit(value: str) -> float:
    return math.inf if int(value) < 0 else int(value)


def _mirrored(settings: TopicSettings) -> TopicSettings:
    own = {name: value for name, value in settings.own.items() if name not in _NOT_MIRRORED}
    return TopicSettings(own, settings.inherited | {TIMESTAMP_TYPE: "CreateTime"})


def _check(code: int, message: str | None, what: str) -> None:
    if code:
        raise ApiError(ErrorCode.of(code), f"{what}: {message}" if message else what)
