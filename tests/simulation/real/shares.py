"""The scenario with share groups: its settings, its groups, and what is read back once the faults have ended."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable
from functools import partial

from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequestGroup,
)
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import GROUP, PARTITIONS, Client
from tests.simulation.real.history import History
from tests.simulation.real.producers import Producer
from tests.simulation.real.readers import fetch_request
from tests.simulation.real.share_history import LARGEST_BATCH, LOCK_MS, MAX_LOCKS, Group, ShareHistory
from tests.simulation.real.share_members import HEARTBEAT_MS, ShareMember
from tests.simulation.real.stories import STORIES, Repertoire
from tests.simulation.real.trimming import TRIMMED
from tests.simulation.real.znodes import Znodes
from tests.support.batches import iter_batches

DEAD_LETTERS = "dlq.all"
GROUPS = (
    Group("workers", ("queue",), 3, delivery_limit=4, dead_letter_topic=DEAD_LETTERS),
    Group("auditors", ("bank",), 2, delivery_limit=2, reads_committed=True, dead_letter_topic=DEAD_LETTERS),
    Group("latecomers", ("queue", TRIMMED), 2, delivery_limit=3, offset_reset="latest"),
)
REPERTOIRE = Repertoire(
    (*STORIES, *["deposed leader"] * 5),
    ("queue", "queue", "bank", DEAD_LETTERS, OFFSETS_TOPIC, SHARE_TOPIC, SHARE_TOPIC),
)
CONFIG = {
    "odradek.initial.features": "kafka4",
    "group.share.min.heartbeat.interval.ms": "100",
    "group.share.heartbeat.interval.ms": str(HEARTBEAT_MS),
    "group.share.min.session.timeout.ms": "500",
    "group.share.session.timeout.ms": "2000",
    "group.share.min.record.lock.duration.ms": str(LOCK_MS),
    "group.share.record.lock.duration.ms": str(LOCK_MS),
    "group.share.partition.max.record.locks": str(MAX_LOCKS),
    "share.coordinator.state.topic.num.partitions": str(PARTITIONS),
    "share.coordinator.state.topic.segment.bytes": "3000",
    "share.coordinator.state.topic.prune.interval.ms": "700",
    "share.coordinator.cold.partition.snapshot.interval.ms": "2000",
    "share.coordinator.snapshot.update.records.per.snapshot": "8",
    "share.coordinator.write.timeout.ms": "1000",
}
_GROUP_RESOURCE = 32

Ends = Callable[[TopicPartition], int]
"""The log end offset of a partition."""


class ShareScenario:
    """`prepare`, then `members` among the faults, `calm` after them, and `finish` when nothing is produced any more."""

    def __init__(self, cluster: Cluster, znodes: Znodes, history: History) -> None:
        self._cluster = cluster
        self._history = history
        self._shares = ShareHistory(cluster, znodes, history, GROUPS)
        self.members: list[ShareMember] = []
        cluster.net.taps.append(self._shares)

    @property
    def counts(self) -> Counter[str]:
        """Deliveries, confirmed acknowledgements by type, dead letters, and pruned state records."""
        return self._shares.counts

    def prepare(self, limit_ms: int) -> None:
        """Make the dead-letter topic, the groups' configs and the members."""
        names, admin = self._shares.topic_names, _Admin(self._cluster, "share-admin", self._history)
        admin.start()

        def is_known_to_all() -> bool:
            contexts = [each.server.context for each in self._cluster.brokers.values() if each.server is not None]
            limits = [(each.share_settings.of(group.name), group) for each in contexts for group in GROUPS]
            return admin.done and all(found.delivery_count_limit == group.delivery_limit for found, group in limits)

        if not self._cluster.runtime.run(is_known_to_all, limit_ms):
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, "the share groups were not configured")
        names.update(admin.topic_names)
        self.members = [
            ShareMember(self._cluster, f"{group.name}{number}", self._history, group, names)
            for group in GROUPS
            for number in range(1, group.members + 1)
        ]

    def calm(self) -> None:
        for member in self.members:
            member.is_calm = True

    def finish(self, end_of: Ends, limit_ms: int) -> None:
        """Wait until the groups have drained, and judge what became of each record."""
        auditor = _Auditor(self._cluster, self._history, end_of)
        auditor.start()
        if not self._cluster.runtime.run(lambda: auditor.done, limit_ms):
            raise InvariantBroken(Invariant.SHARE_DRAIN, f"a minute after the last fault: {auditor.awaited}")
        for group in GROUPS:
            for where in _partitions(group):
                self._shares.check_end(group, where, auditor.dead_letters[group.name, where])
        for broker in self._cluster.brokers.values():
            assert broker.server is not None
            for number in range(PARTITIONS):
                log = broker.server.log_manager.get_log(TopicPartition(SHARE_TOPIC, number))
                self.counts["pruned"] = max(self.counts["pruned"], 0 if log is None else log.log_start_offset)


def _partitions(group: Group) -> list[TopicPartition]:
    return [TopicPartition(topic, number) for topic in group.topics for number in range(PARTITIONS)]


class Bursts(Producer):
    """Large batches, which fill the window of a share partition."""

    def send(self, partition: int, count: int) -> None:
        for _ in range(count):
            super().send(partition, self.rng.randint(LARGEST_BATCH // 2, LARGEST_BATCH))
        self.pause(self.rng.randint(200, 1_500))


class _Admin(Client):
    def work(self) -> None:
        self.until(self._create_dead_letter_topic)
        for group in GROUPS:
            self.until(partial(self._configure, group))
        self.topic_names = self.until(self._topic_names)

    def _create_dead_letter_topic(self) -> bool | None:
        configs = [CreatableTopicConfig(name="errors.deadletterqueue.group.enable", value="true")]
        topic = CreatableTopic(name=DEAD_LETTERS, num_partitions=PARTITIONS, replication_factor=3, configs=configs)
        (result,) = self.ask(self.any_broker(), CreateTopicsRequest(topics=[topic], timeout_ms=3_000), 4).topics
        return result.error_code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS) or None

    def _configure(self, group: Group) -> bool | None:
        values = {
            "share.auto.offset.reset": group.offset_reset,
            "share.delivery.count.limit": str(group.delivery_limit),
            "share.isolation.level": "read_committed" if group.reads_committed else "read_uncommitted",
        }
        if group.dead_letter_topic:
            values["errors.deadletterqueue.topic.name"] = group.dead_letter_topic
            values["errors.deadletterqueue.copy.record.enable"] = "true"
        configs = [AlterableConfig(name=name, value=value) for name, value in values.items()]
        resource = AlterConfigsResource(resource_type=_GROUP_RESOURCE, resource_name=group.name, configs=configs)
        (result,) = self.ask(self.any_broker(), IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
        return not result.error_code or None

    def _topic_names(self) -> dict[bytes, str] | None:
        wanted = [MetadataRequestTopic(name=name) for name in sorted({t for group in GROUPS for t in group.topics})]
        topics = self.ask(self.any_broker(), MetadataRequest(topics=wanted, allow_auto_topic_creation=False), 12).topics
        return None if any(each.error_code for each in topics) else {each.topic_id: each.name for each in topics}


class _Auditor(Client):
    """Waits until every start offset is at the end of its log, and then reads the dead letters."""

    def __init__(self, cluster: Cluster, history: History, end_of: Ends) -> None:
        super().__init__(cluster, "share-auditor", history)
        self.awaited = "no start offsets"
        self.dead_letters: dict[tuple[str, TopicPartition], set[int]] = defaultdict(set)
        self._end_of = end_of

    def work(self) -> None:
        for group in GROUPS:
            self.until(partial(self._has_drained, group))
        self.awaited = "the dead letters cannot be read"
        for number in range(PARTITIONS):
            offset = 0
            while offset < self._end_of(TopicPartition(DEAD_LETTERS, number)):
                offset = self.until(partial(self._read_dead_letters, number, offset))

    def _has_drained(self, group: Group) -> bool | None:
        wanted = DescribeShareGroupOffsetsRequestGroup(group_id=group.name, topics=None)
        request = DescribeShareGroupOffsetsRequest(groups=[wanted])
        (found,) = self.ask(self.coordinator(group.name, GROUP), request, 0).groups
        starts = {
            TopicPartition(topic.topic_name, each.partition_index): each.start_offset
            for topic in found.topics
            for each in topic.partitions
            if not each.error_code
        }
        for where in _partitions(group):
            if starts.get(where) != self._end_of(where):
                self.awaited = f"{group.name} is at {starts.get(where)} of {where}, which ends at {self._end_of(where)}"
                return None
        return True

    def _read_dead_letters(self, number: int, offset: int) -> int | None:
        """The offset after those that were read."""
        leader, epoch = self.leader_and_epoch(DEAD_LETTERS, number)
        request = fetch_request(DEAD_LETTERS, number, epoch, offset, 1 << 20)
        found = self.ask(leader, request, 11).responses[0].partitions[0]
        for batch in iter_batches(memoryview(bytes(found.records or b""))):
            offset = batch.last_offset + 1
            for record in iter_records(batch):
                headers = {
                    name.removeprefix("__dlq.errors."): (value or b"").decode() for name, value in record.headers
                }
                where, original = TopicPartition(headers["topic"], int(headers["partition"])), int(headers["offset"])
                if record.value != self.history.last.get(where, {}).get(original):
                    self.history.broken(
                        Invariant.DEAD_LETTERS, f"the dead letter of offset {original} of {where} has {record.value!r}"
                    )
                self.dead_letters[headers["group"], where].add(original)
        return None if found.error_code else offset
