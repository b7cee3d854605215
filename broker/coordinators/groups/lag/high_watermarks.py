"""Gets the high watermarks of partitions from their leaders, for the lag of groups."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopic,
)

logger = logging.getLogger("broker.coordinators.groups.lag.high_watermarks")

VERSION = 1
"""Of ListOffsets. Brokers from Kafka 0.10.1 on serve it."""
PER_REQUEST = 200
"""Partitions in one request, so that it occupies a handler of the leader for only a few milliseconds."""
_CONSUMER = _LATEST = -1


class LeaderHighWatermarks:
    """Reads the partitions that this broker leads, and sends ListOffsets for the others.

    `local` returns None for a partition that this broker does not lead. `ask` raises OSError or ProtocolError.
    """

    def __init__(
        self,
        broker_id: int,
        leader_of: Callable[[TopicPartition], int | None],
        local: Callable[[TopicPartition], int | None],
        ask: Callable[[int, ListOffsetsRequest], ListOffsetsResponse],
        pause: Callable[[], None],
    ) -> None:
        self._broker_id = broker_id
        self._leader_of = leader_of
        self._local = local
        self._ask = ask
        self._pause = pause

    def __call__(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
        """The high watermarks of the partitions.

        Partitions without a leader, and those whose leader fails or refuses to answer, are left out.
        """
        found: dict[TopicPartition, int] = {}
        remote: dict[int, list[TopicPartition]] = {}
        for count, partition in enumerate(partitions, 1):
            leader = self._leader_of(partition)
            if leader == self._broker_id:
                if (offset := self._local(partition)) is not None:
                    found[partition] = offset
            elif leader is not None:
                remote.setdefault(leader, []).append(partition)
            if count % PER_REQUEST == 0:
                self._pause()
        for leader, led in remote.items():
            try:
                for start in range(0, len(led), PER_REQUEST):
                    found |= self._list(leader, led[start : start + PER_REQUEST])
                    self._pause()
            except (OSError, ProtocolError) as error:
                logger.debug("broker %d did not list its offsets: %s", leader, error)
        return found

    def _list(self, leader: int, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
        by_topic: dict[str, list[ListOffsetsPartition]] = {}
        for each in partitions:
            asked = ListOffsetsPartition(partition_index=each.partition, timestamp=_LATEST)
            by_topic.setdefault(each.topic, []).append(asked)
        topics = [ListOffsetsTopic(name=name, partitions=of_topic) for name, of_topic in by_topic.items()]
        response = self._ask(leader, ListOffsetsRequest(replica_id=_CONSUMER, topics=topics))
        return {
            TopicPartition(topic.name, each.partition_index): each.offset
            for topic in response.topics
            for each in topic.partitions
            if not each.error_code and each.offset >= 0
        }
