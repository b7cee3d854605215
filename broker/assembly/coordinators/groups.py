"""The group coordinator's ties to a broker: the log of `__consumer_offsets`, purgatories and threads of its own."""

from __future__ import annotations

from functools import partial

from odradek.broker.assembly.coordinators.topic_registry import ZooKeeperTopics
from odradek.broker.assembly.purgatories import start_purgatory
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.coordinators.groups.coordinator import GroupCoordinator, Surroundings
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.internal_topic import InternalTopic
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.log.topic_partition import TopicPartition
from odradek.timer.executor import ThreadExecutor
from odradek.timer.scheduler import BackgroundScheduler

_THREADS = 2
"""A scheduler with several threads replaces those that are stuck behind a disk."""


def make_group_coordinator(broker: BrokerContext, share_services: ShareServices | None = None) -> GroupCoordinator:
    """Start the coordinator of `broker`; the caller shuts it down."""
    known = broker.zk.topic(OFFSETS_TOPIC)
    partitions = len(known.assignment) if known is not None else broker.config.get_int("offsets.topic.num.partitions")

    coordinator = GroupCoordinator(
        InternalTopic(
            OFFSETS_TOPIC, broker.replica_manager, lambda question: broker.transaction_verifier.verify(question)
        ),
        partitions,
        Surroundings(
            broker.clock,
            broker.chance,
            BackgroundScheduler(_THREADS, broker.clock, "group-metadata-manager", broker.workers),
            start_purgatory(broker, "Rebalance"),
            start_purgatory(broker, "Heartbeat"),
            broker.metrics,
        ),
        GroupConfig.from_kafka_config(broker.config),
        ConsumerGroupConfig.from_kafka_config(broker.config, broker.has_kafka4),
        topics=lambda: broker.metadata_cache.snapshot,
        share_services=share_services,
        topic_registry=ZooKeeperTopics(
            broker.zk,
            ThreadExecutor("group-topics", workers=broker.workers),
            broker.clock,
            deletes_topics=broker.config.get_bool("delete.topic.enable"),
        ),
        _is_blocked=partial(broker.replica_manager.partitions.availability.keeps_writes_away, OFFSETS_TOPIC),
        _is_free=broker.replica_manager.disks.is_free,
        _on_load=lambda number: broker.holds.wake(TopicPartition(OFFSETS_TOPIC, number)),
    )
    coordinator.startup()
    return coordinator
