"""The group coordinator's ties to a broker: the log of `__consumer_offsets`, purgatories and threads of its own."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from functools import partial
from itertools import pairwise
from typing import Final

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.assembly.purgatories import start_purgatory
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig
from odradek.broker.coordinators.groups.coordinator import GroupCoordinator, Surroundings
from odradek.broker.coordinators.groups.offsets.topic_ids import RegisteredTopic
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.internal_topic import InternalTopic
from odradek.broker.requests.context import BrokerContext
from odradek.controller.elections.eligibility import is_restore_between
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.controller.zk.znodes.topics import TopicZnodes
from odradek.log.management.manager import LogManager
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import Clock
from odradek.timer.executor import Executor, ThreadExecutor
from odradek.timer.scheduler import BackgroundScheduler

logger = logging.getLogger("broker.assembly.coordinators.groups")

_THREADS = 2
"""A scheduler with several threads replaces those that are stuck behind a disk."""

WAIT_MS: Final = 5_000
"""How long a load waits for ZooKeeper."""

_Found = Mapping[str, RegisteredTopic] | None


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
            broker.replica_manager.log_manager,
            ThreadExecutor("group-topics", workers=broker.workers),
            broker.clock,
            deletes_topics=broker.config.get_bool("delete.topic.enable"),
        ),
        is_blocked=partial(broker.replica_manager.partitions.availability.keeps_writes_away, OFFSETS_TOPIC),
        is_free=broker.replica_manager.disks.is_free,
        on_load=lambda number: broker.holds.wake(TopicPartition(OFFSETS_TOPIC, number)),
    )
    coordinator.startup()
    return coordinator


class ZooKeeperTopics:
    """A `TopicRegistry` that waits for ZooKeeper only briefly; `executor` does the reading."""

    def __init__(
        self, zk: TopicZnodes, logs: LogManager, executor: Executor, clock: Clock, *, deletes_topics: bool
    ) -> None:
        self._zk = zk
        self._logs = logs
        self._reads = BoundedReads(executor, clock, WAIT_MS)
        self._deletes_topics = deletes_topics

    def find(self, names: Collection[str], partition: int, leader_epoch: int) -> _Found:
        def read() -> _Found:
            try:
                return self._read(names, TopicPartition(OFFSETS_TOPIC, partition), leader_epoch)
            except (ZkError, PayloadError) as error:
                logger.warning("cannot read the topics from ZooKeeper: %s", error)
                return None

        found = self._reads.result_of(read)
        if found is None:
            logger.warning(
                "ZooKeeper did not confirm the topics of the offsets in %s-%d; all are kept", OFFSETS_TOPIC, partition
            )
        return found

    def restored_at(self, partition: int, leader_epoch: int) -> int:
        """Where this partition of the offsets topic ended when ZooKeeper was last restored; 0 if it never was.

        A restore leaves a gap in the leader epochs of every log.
        """
        if (log := self._logs.get_log(TopicPartition(OFFSETS_TOPIC, partition))) is None:
            return 0
        epochs = pairwise([*log.leader_epoch_cache.entries, (leader_epoch, log.log_end_offset)])
        return max((start for (before, _), (epoch, start) in epochs if is_restore_between(before, epoch)), default=0)

    def shutdown(self) -> None:
        self._reads.shutdown()

    def _read(self, names: Collection[str], elected: TopicPartition, leader_epoch: int) -> _Found:
        # A server of an ensemble can lag. One that has the election has every topic that the log can refer to.
        state = self._zk.partition_states([elected]).get(elected)
        if state is None or state.leader_epoch < leader_epoch:
            return None
        doomed = self._zk.topics_to_delete() if self._deletes_topics else set()
        stored = self._zk.topics(sorted(name for name in names if name not in doomed))
        return {name: RegisteredTopic(topic.topic_id or ZERO_UUID, topic.assignment) for name, topic in stored.items()}
