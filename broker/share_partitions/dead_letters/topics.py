"""Finds, validates and creates the dead-letter topic of a share group (KIP-1191)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataCache
    from odradek.broker.config.kafka_config import KafkaConfig

_ENABLE = "errors.deadletterqueue.group.enable"
_PREFIX = "errors.deadletterqueue.topic.name.prefix"
_AUTO_CREATE = "errors.deadletterqueue.auto.create.topics.enable"
_NEW_TOPIC_CONFIGS = {_ENABLE: "true", "message.timestamp.type": "CreateTime"}
_BATCH_LIMITS = {"max.message.bytes": "message.max.bytes", "segment.bytes": "log.segment.bytes"}
"""The topic configs that limit the size of a batch, each with its broker default."""


class DeadLetterTopic(NamedTuple):
    """A topic that accepts dead letters."""

    name: str
    partitions: int
    max_batch_bytes: int


class DeadLetterTopics:
    """Finds, validates and creates dead-letter topics. Thread-safe."""

    def __init__(
        self,
        config: KafkaConfig,
        cache: MetadataCache,
        overrides_of: Callable[[str], Mapping[str, str]],
        create: Callable[[str, Mapping[str, str]], object],
    ) -> None:
        """Keep `create`, which creates a topic with given configs and the default size, or raises ApiError."""
        self._config = config
        self._cache = cache
        self._overrides_of = overrides_of
        self._create = create

    def find(self, name: str) -> DeadLetterTopic:
        """Look up a dead-letter topic and check that it may be used. A missing one is created if that is allowed.

        Waits for ZooKeeper, and raises its errors.

        Raises ApiError: INVALID_CONFIG if the topic may not be used, LEADER_NOT_AVAILABLE while it is being created.
        """
        self._check_name(name)
        partitions = self._cache.partition_count(name)
        if not partitions:
            self._create_missing(name)
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"Topic {name} is being created.")
        overrides = self._overrides_of(name)
        if overrides.get(_ENABLE, "").strip().lower() != "true":
            raise _invalid(f"Topic {name} does not have {_ENABLE}=true.")
        limits = (overrides.get(key) or self._config.get_int(default) for key, default in _BATCH_LIMITS.items())
        return DeadLetterTopic(name, partitions, min(map(int, limits)))

    def leader_of(self, name: str, partition: int) -> int:
        """The broker id of the partition's live leader. Raises ApiError(LEADER_NOT_AVAILABLE)."""
        state = self._cache.partition_state(name, partition)
        if state is None or not self._cache.is_alive(state.leader):
            raise ApiError(ErrorCode.LEADER_NOT_AVAILABLE, f"Partition {name}-{partition} has no leader.")
        return state.leader

    def _check_name(self, name: str) -> None:
        prefix = self._config[_PREFIX] or ""
        if not name:
            raise _invalid("The group has no errors.deadletterqueue.topic.name.")
        if name.startswith("__"):
            raise _invalid(f"The name of a dead-letter topic cannot start with __: {name}.")
        if not name.startswith(prefix):
            raise _invalid(f"The name of topic {name} does not start with {prefix!r} ({_PREFIX}).")

    def _create_missing(self, name: str) -> None:
        if not self._config.get_bool(_AUTO_CREATE):
            raise _invalid(f"Topic {name} does not exist, and {_AUTO_CREATE} is false.")
        try:
            self._create(name, _NEW_TOPIC_CONFIGS)
        except ApiError as error:
            if error.code is not ErrorCode.TOPIC_ALREADY_EXISTS:
                raise


def _invalid(message: str) -> ApiError:
    return ApiError(ErrorCode.INVALID_CONFIG, message)
