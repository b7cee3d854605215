"""A share group with a dead-letter topic, on a topic that another load writes."""

from __future__ import annotations

import random

from odradek.broker.coordinators.share.keys import state_partition
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.network.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.timer.polling import wait_until
from tests.campaign.share_checker import RecordId, ShareHistory
from tests.campaign.share_members import LOCK_MS, ConfluentMember, Member, RawMember
from tests.support import wire
from tests.support.cluster import CLOCK, Cluster
from tests.support.replication import leader_of, read_messages
from tests.support.share_member import new_group

DEAD_LETTERS, STATE_TOPIC = SHARE_TOPICS = ("dlq.queue", "__share_group_state")
STATE_PARTITIONS = 3
DELIVERY_LIMIT = 4
SHARE_SETTINGS = {
    "odradek.initial.features": "kafka4",
    "share.coordinator.state.topic.num.partitions": str(STATE_PARTITIONS),
    # Often enough for a new coordinator to load from a snapshot in a pruned log.
    "share.coordinator.snapshot.update.records.per.snapshot": "50",
    "share.coordinator.state.topic.prune.interval.ms": "10000",
    "group.share.delivery.count.limit": str(DELIVERY_LIMIT),
    "group.share.min.record.lock.duration.ms": str(LOCK_MS),
    "group.share.record.lock.duration.ms": str(LOCK_MS),
    "group.share.min.heartbeat.interval.ms": "1000",
    "group.share.heartbeat.interval.ms": "1000",
}


class ShareLoad:
    """Two confluent-kafka members, and two raw members for each partition."""

    def __init__(self, cluster: Cluster, topic: str, partitions: int, seed: int) -> None:
        self._cluster, self._topic, self._partitions = cluster, topic, range(partitions)
        self._group = group = new_group(cluster.brokers[0], errors_deadletterqueue_topic_name=DEAD_LETTERS)
        replicas = random.Random(seed).sample(range(len(cluster.brokers)), 3)
        cluster.create_topic(
            DEAD_LETTERS, [replicas], min_isr=2, configs={"errors.deadletterqueue.group.enable": "true"}
        )
        self._members: list[Member] = [ConfluentMember(f"confluent-{n}", cluster, group, topic) for n in range(2)]
        self._members += [
            RawMember(f"raw-{partition}-{n}", cluster, group, topic, partition, seed)
            for partition in self._partitions
            for n in range(2)
        ]
        for member in self._members:
            member.start()

    def wait_progress(self) -> None:
        """Until every partition has stored state that a failover could lose, and both kinds of member take part."""

        def confirmed() -> bool:
            self._raise_failures()
            deliveries = [each for member in self._members for each in member.deliveries]
            done = {each.record.partition for each in deliveries if each.outcome == "confirmed"}
            return done == set(self._partitions) and {each.fetch is None for each in deliveries} == {True, False}

        assert wait_until(confirmed, CLOCK, 120_000, 100), "the share group does not start"

    def leaders(self) -> set[int]:
        """The brokers that lead a partition of the topic, while all is well."""
        return {leader_of(self._cluster, self._topic, partition) for partition in self._partitions}

    def coordinators(self) -> set[int]:
        """The brokers that store the group's state of a partition, while all is well."""
        topic_id = self._metadata().topic_id
        keys = [ShareKey(self._group, topic_id, partition) for partition in self._partitions]
        return {leader_of(self._cluster, STATE_TOPIC, state_partition(key, STATE_PARTITIONS)) for key in keys}

    def finish(self, ends: dict[int, int]) -> ShareHistory:
        """Let the group reach these end offsets; if it does not, the checker says so."""
        history = ShareHistory(DELIVERY_LIMIT, ends=ends)

        def caught_up() -> bool:
            self._raise_failures()
            history.starts |= self._start_offsets()
            return history.starts == ends

        wait_until(caught_up, CLOCK, 150_000, 200)
        self.close()
        for member in self._members:
            member.join(60)
            assert not member.is_alive(), f"share group member {member.name} does not end"
            history.deliveries += member.deliveries
        self._raise_failures()
        history.last_epochs = {each.partition_index: each.leader_epoch for each in self._metadata().partitions}
        history.dead_letters = self._dead_letters()
        return history

    def close(self) -> None:
        """Ask the members to end."""
        for member in self._members:
            member.stopping.set()

    def _raise_failures(self) -> None:
        for member in self._members:
            if member.failure is not None:
                raise member.failure

    def _metadata(self):
        request = MetadataRequest(topics=[MetadataRequestTopic(name=self._topic)])
        return wire.call(self._cluster.brokers[0], request, 12).topics[0]

    def _start_offsets(self) -> dict[int, int]:
        asked = DescribeShareGroupOffsetsRequestGroup(group_id=self._group, topics=None)
        for broker in self._cluster.brokers:
            (group,) = wire.call(broker, DescribeShareGroupOffsetsRequest(groups=[asked]), 0).groups
            if not group.error_code:
                found = [each for topic in group.topics for each in topic.partitions if not each.error_code]
                return {each.partition_index: each.start_offset for each in found}
        return {}

    def _dead_letters(self) -> dict[RecordId, int]:
        found: dict[RecordId, int] = {}
        for message in read_messages(self._cluster, DEAD_LETTERS, 1)[0]:
            headers = dict(message.headers())
            partition, offset, count = (
                int(headers[f"__dlq.errors.{name}"]) for name in ("partition", "offset", "delivery.count")
            )
            record = RecordId(partition, offset)
            found[record] = max(count, found.get(record, 0))
        return found
