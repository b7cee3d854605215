"""A topic that is deleted and created again under one name, and groups whose offsets are committed and deleted.

Each commit has an offset of its own, so a fetched offset shows which topic it was committed for.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from typing import Any, NamedTuple

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import (
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.administrators import ORDER_MS
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import GROUP, PARTITIONS, Client
from tests.simulation.real.history import History
from tests.simulation.real.znodes import Znodes

RECREATED = "recreated"
GROUPS = ("ledger-a", "ledger-b")
"""One in each partition of the offsets topic. They have no members."""


class Commit(NamedTuple):
    """`topic_id` is None for a commit by name."""

    topic: str
    topic_id: bytes | None
    partition: int
    offset: int


class Incarnations:
    """The topics that have had the name, counted from 0, and the last one for which each offset can have been meant."""

    def __init__(self, znodes: Znodes, history: History, counts: Counter[str]) -> None:
        self.counts = counts
        self._znodes = znodes
        self._history = history
        self._latest: dict[int, int] = {}
        self._offsets = 0

    @property
    def ids(self) -> list[bytes]:
        return self._znodes.topic_ids.get(RECREATED, [])

    def draw(self, client: Client) -> Commit:
        """A new commit, mostly for the recreated topic, and by id with one of its last two ids."""
        self._offsets += 1
        rng = client.rng
        topic = rng.choice((RECREATED, RECREATED, "queue"))
        topic_id = rng.choice(self._znodes.topic_ids[topic][-2:]) if rng.random() < 0.3 else None
        if topic == RECREATED and topic_id is not None:
            self._latest[self._offsets] = self.ids.index(topic_id)
        return Commit(topic, topic_id, rng.randrange(PARTITIONS), self._offsets)

    def answered(self, commit: Commit) -> None:
        """A commit by name has had its only response, so it was not meant for a topic that is created from now on."""
        self._latest.setdefault(commit.offset, len(self.ids) - 1)

    def fetched(self, group: str, topic_id: bytes, offset: int) -> None:
        """From a broker that had this id for the name before it was asked."""
        current = self.ids.index(topic_id)
        self.counts["offsets fetched"] += offset >= 0
        if self._latest.get(offset, current) < current:
            self._history.broken(
                Invariant.TOPIC_IDENTITY,
                f"group {group} gets offset {offset} for topic number {current} of the name {RECREATED}, "
                f"though it was committed for number {self._latest[offset]} or an earlier one",
            )


class Recreator(Client):
    """Creates the topic on one broker, so that it can be deleted while any other is offline."""

    def __init__(self, cluster: Cluster, name: str, history: History) -> None:
        super().__init__(cluster, name, history)
        self.due_ms = 0
        """When the topic is recreated next."""

    def work(self) -> None:
        self.until(self._create)
        while self.more():
            self.due_ms = self.cluster.runtime.now_ms() + self.rng.randint(1_000, 4_000)
            while self.cluster.runtime.now_ms() < self.due_ms and not self.stopping:
                self.pause()
            self.until(self._delete)
            self.until(self._create)

    def _controller(self) -> int:
        controller = int(self.ask(self.any_broker(), MetadataRequest(topics=[]), 9).controller_id)
        if controller < 0:
            raise ConnectionFailed("no controller")
        return controller

    def _delete(self) -> bool | None:
        request = DeleteTopicsRequest(topics=[DeleteTopicState(name=RECREATED)], timeout_ms=ORDER_MS)
        code = self.ask(self._controller(), request, 6).responses[0].error_code
        self.cluster.note(f"{RECREATED} shall be deleted: {ErrorCode.of(code).name}")
        return code in (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.REQUEST_TIMED_OUT) or None

    def _create(self) -> bool | None:
        controller = self._controller()
        replica = controller if self.rng.random() < 0.7 else self.any_broker()
        topic = CreatableTopic(
            name=RECREATED,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[
                CreatableReplicaAssignment(partition_index=each, broker_ids=[replica]) for each in range(PARTITIONS)
            ],
            configs=[CreatableTopicConfig(name="min.insync.replicas", value="1")],
        )
        code = self.ask(controller, CreateTopicsRequest(topics=[topic], timeout_ms=ORDER_MS), 4).topics[0].error_code
        self.cluster.note(f"{RECREATED} shall be created on broker {replica}: {ErrorCode.of(code).name}")
        is_deleting = f"/admin/delete_topics/{RECREATED}" in self.cluster.zookeeper.nodes
        return (code in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS) and not is_deleting) or None


class Bookkeeper(Client):
    """Commits, fetches and deletes the offsets of one group, and deletes the group. It sends each request once."""

    def __init__(self, cluster: Cluster, name: str, history: History, incarnations: Incarnations, group: str) -> None:
        super().__init__(cluster, name, history)
        self._incarnations = incarnations
        self._group = group

    def work(self) -> None:
        steps = (*[self._commit] * 3, *[self._fetch] * 4, self._delete_offsets, self._delete_group)
        while self.more():
            code = None
            with contextlib.suppress(ConnectionFailed):
                code = self.rng.choice(steps)(self.coordinator(self._group, GROUP))
            if code != ErrorCode.NONE:
                self.forget()
            self.pause(self.rng.randint(5, 150))

    def _commit(self, broker: int) -> int:
        commit = self._incarnations.draw(self)
        partition = OffsetCommitRequestPartition(partition_index=commit.partition, committed_offset=commit.offset)
        topic = OffsetCommitRequestTopic(partitions=[partition], **named(commit))
        request = OffsetCommitRequest(group_id=self._group, topics=[topic])
        response = self.ask(broker, request, 9 if commit.topic_id is None else 10)
        self._incarnations.answered(commit)
        return self._noted(f"commits {commit}", response.topics[0].partitions[0].error_code)

    def _fetch(self, broker: int) -> int:
        """By name, by id or among all offsets."""
        request = MetadataRequest(topics=[MetadataRequestTopic(name=RECREATED)], allow_auto_topic_creation=False)
        (known,) = self.ask(broker, request, 12).topics
        if known.error_code:
            return int(known.error_code)
        version, topic_id = self.rng.choice((8, 10)), bytes(known.topic_id)
        name = {"name": RECREATED} if version == 8 else {"topic_id": topic_id}
        topics = [OffsetFetchRequestTopics(partition_indexes=list(range(PARTITIONS)), **name)]
        wanted = OffsetFetchRequestGroup(group_id=self._group, topics=self.rng.choice((topics, topics, None)))
        (group,) = self.ask(broker, OffsetFetchRequest(groups=[wanted]), version).groups
        for topic in group.topics:
            if topic.name == RECREATED or topic.topic_id == topic_id:
                for each in topic.partitions:
                    self._incarnations.fetched(self._group, topic_id, each.committed_offset)
        return int(group.error_code)

    def _delete_offsets(self, broker: int) -> int:
        topic, number = self.rng.choice((RECREATED, "queue")), self.rng.randrange(PARTITIONS)
        wanted = OffsetDeleteRequestTopic(name=topic, partitions=[OffsetDeleteRequestPartition(partition_index=number)])
        code = self.ask(broker, OffsetDeleteRequest(group_id=self._group, topics=[wanted]), 0).error_code
        self._incarnations.counts["offsets deleted"] += not code
        return self._noted(f"deletes its offset for {topic}-{number}", code)

    def _delete_group(self, broker: int) -> int:
        code = self.ask(broker, DeleteGroupsRequest(groups_names=[self._group]), 2).results[0].error_code
        self._incarnations.counts["groups deleted"] += not code
        return self._noted("is deleted", code)

    def _noted(self, what: str, code: int) -> int:
        self.cluster.note(f"{self._group} {what}: {ErrorCode.of(code).name}")
        return code


def named(commit: Commit) -> dict[str, Any]:
    """The field with which a request names the commit's topic."""
    return {"name": commit.topic} if commit.topic_id is None else {"topic_id": commit.topic_id}
