"""Reads from ZooKeeper which topics exist, for a group coordinator that loads offsets."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from typing import Final

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.coordinators.groups.offsets.topic_ids import RegisteredTopic
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.controller.zk.znodes.topics import TopicZnodes
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import Clock
from odradek.timer.executor import Executor

logger = logging.getLogger("broker.groups.offsets.removal")

WAIT_MS: Final = 5_000
"""How long a load waits for ZooKeeper."""

_Found = Mapping[str, RegisteredTopic] | None


class ZooKeeperTopics:
    """A `TopicRegistry` that waits for ZooKeeper only briefly; `executor` does the reading."""

    def __init__(self, zk: TopicZnodes, executor: Executor, clock: Clock, *, deletes_topics: bool) -> None:
        self._zk = zk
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
