"""Keeps the records that only the default retention time would delete, as the clusters of tests do."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("log.management.maintenance")

SWITCH: Final = "odradek.default.retention.enable"
_BROKER_CHOICES: Final = ("log.retention.", "log.initial.task.delay.ms")
_TOPIC_CHOICES: Final = "retention."


class DefaultRetention:
    """Thread-safe. `overrides` gives the configs that are set for a topic."""

    def __init__(self, config: KafkaConfig, overrides: Callable[[str], Mapping[str, str]]) -> None:
        self._config = config
        self._overrides = overrides
        self._logged: dict[tuple[str, bytes | None], object] = {}  # lock-free: `setdefault` is atomic

    def spares(self, tp: TopicPartition, topic_id: bytes | None) -> bool:
        """See `LogEnvironment.spares_expired`."""
        if self._is_chosen(tp.topic):
            return False
        if self._logged.setdefault((tp.topic, topic_id), first := object()) is first:
            logger.info(
                "keeping records of topic %s that Kafka would delete, since they are older than the default retention "
                "time; to have them deleted, set the topic's retention.ms or %s=true",
                tp.topic, SWITCH,
            )  # fmt: skip
        return True

    def _is_chosen(self, topic: str) -> bool:
        config = self._config
        given = (*config.originals, *config.dynamic_default, *config.dynamic_broker)
        return any(name.startswith(_BROKER_CHOICES) for name in given) or any(
            name.startswith(_TOPIC_CHOICES) for name in self._overrides(topic)
        )
