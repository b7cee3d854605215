"""What the logs ask of their broker before they delete records or a stray partition directory."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.assembly.settings import log_config
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PayloadError, decode_config, decode_topic
from odradek.log.config import LogConfig
from odradek.log.recovery.strays import Assignment
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock
from odradek.timer.executor import Executor
from odradek.timer.news import News
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.assembly.deletion_checks")

_WAIT_MS: Final = 5_000
_DECIDING_KEYS: Final = ("log.retention.", "log.cleanup.", "log.cleaner.")
_NO_ANSWER: Final = "ZooKeeper does not respond"
_CONFIRMED: Final = ""

SWITCH: Final = "odradek.default.retention.enable"
_BROKER_CHOICES: Final = ("log.retention.", "log.initial.task.delay.ms")
_TOPIC_CHOICES: Final = "retention."


class DeletionCheck:
    """Confirms with ZooKeeper that the configs which decided a deletion are the current ones. Thread-safe.

    Notifications cannot promise that: they arrive late, are removed after 15 minutes, and Kafka does not write one in
    the same transaction as its change.

    `reload` is set once the broker follows its configs, and applies those of an entity again.
    """

    def __init__(
        self, zk: ZkClient, config: KafkaConfig, executor: Executor, scheduler: Scheduler, clock: Clock
    ) -> None:
        self._zk = zk
        self._config = config
        self._reads = BoundedReads(executor, clock, _WAIT_MS)
        self._scheduler = scheduler
        self._news = News(clock)
        self.reload: Callable[[str], None] = lambda entity_path: None
        self._reloading: set[str] = set()  # lock-free: single operations, and a reload may be repeated

    def is_current(self, tp: TopicPartition, topic_id: bytes | None, used: LogConfig) -> bool:
        """Whether `used` was the topic's config at a moment after this call began. Waits a few seconds at most."""
        objection = self._reads.result_of(partial(self._objection, tp.topic, topic_id, used))
        if objection is None:
            if self._news.is_new(_NO_ANSWER):
                logger.warning("retention and compaction are paused: %s", _NO_ANSWER)
        elif objection and self._news.is_new(tp.topic, objection):
            logger.warning("retention and compaction of topic %s are paused: %s", tp.topic, objection)
        return objection == _CONFIRMED

    def shutdown(self) -> None:
        self._reads.shutdown()

    def _objection(self, topic: str, topic_id: bytes | None, used: LogConfig) -> str:
        config = self._config
        entities = [f"{paths.TOPIC_CONFIG}/{topic}", f"brokers/{paths.DEFAULT_ENTITY}", f"brokers/{config.broker_id}"]
        try:
            self._zk.sync()
            znode, *found = self._zk.read_all([paths.topic(topic), *map(paths.config_entity, entities)])
            if znode is None:
                return "ZooKeeper has no such topic"
            if topic_id is not None and decode_topic(topic, znode[0]).topic_id not in (None, topic_id):
                return "the log belongs to another topic of that name"
            overrides, default, own = (decode_config(each and each[0], strict=True) for each in found)
            applied = _deciding(config.dynamic_default), _deciding(config.dynamic_broker)
            current = LogConfig.from_mapping(overrides, log_config(config))
        except (ZkError, PayloadError, ValueError) as error:
            return f"its configs cannot be read: {error}"
        if applied != (_deciding(default), _deciding(own)):
            self._reload_soon(entities[1:])
            return "this broker has not applied the dynamic broker configs in ZooKeeper"
        if used not in (current, current.keeping_remote_records()):
            self._reload_soon(entities[:1])
            return "this broker has not applied its latest configs yet"
        return _CONFIRMED

    def _reload_soon(self, entities: list[str]) -> None:
        """Apply the configs of these entities again, on the scheduler.

        Applying a config can wait for the cleaner, which may be waiting for this check.
        """

        def reload(entity_path: str) -> None:
            try:
                self.reload(entity_path)
            finally:
                self._reloading.discard(entity_path)

        for entity_path in entities:
            if entity_path not in self._reloading:
                self._reloading.add(entity_path)
                self._scheduler.schedule_once("reload configs", partial(reload, entity_path))


def _deciding(overrides: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in overrides.items() if key.startswith(_DECIDING_KEYS)}


class DefaultRetention:
    """Keeps the records that only the default retention time would delete, as the clusters of tests do.

    Thread-safe. `overrides` gives the configs that are set for a topic.
    """

    def __init__(self, config: KafkaConfig, overrides: Callable[[str], Mapping[str, str]]) -> None:
        self._config = config
        self._overrides = overrides
        self._logged: dict[tuple[str, bytes | None], object] = {}  # lock-free: `setdefault` is atomic

    def spares(self, tp: TopicPartition, topic_id: bytes | None) -> bool:
        """Whether to keep a partition's expired records, because only the default retention time would delete them."""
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


def find_assignment(
    zk: ZkClient, broker_id: int, topics: Iterable[str], tp: TopicPartition, topic_id: bytes | None
) -> Assignment | None:
    """Looks up in ZooKeeper whether a stray or incomplete partition directory belongs to a replica of this broker.

    None if the topic was deleted or recreated, or the partition was reassigned or will be replicated again from another
    leader. `tp.topic` may be cut short.
    """
    names = [name for name in topics if name == tp.topic or (topic_id is not None and name.startswith(tp.topic))]
    for name in sorted(names):
        znode = zk.topic(name)
        if znode is not None and topic_id in (None, znode.topic_id):
            assigned = znode.assignment.get(tp.partition)
            if assigned is not None and broker_id in assigned.replicas:
                partition = TopicPartition(name, tp.partition)
                state = zk.partition_states([partition]).get(partition)
                if state is None or state.leader < 0 or broker_id in state.isr:
                    holders = set(assigned.replicas).difference(assigned.adding).union(state.isr if state else ())
                    return Assignment(partition, len(assigned.replicas), holders == {broker_id})
    return None
