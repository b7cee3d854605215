"""What this broker knows of the cluster: live brokers, topics, partition states.

It starts with provisional partitions from ZooKeeper (`stored_topics.py`); then UpdateMetadata changes it. Every change
makes a new immutable `MetadataSnapshot` that replaces the old one at once; whoever reads takes one snapshot and uses it
for a whole request.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from odradek.broker.cluster.encoded_topics import EncodedTopics
from odradek.controller.zk.znodes.payloads import TopicZnode
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.update_metadata import UpdateMetadataPartitionState, UpdateMetadataRequest
from odradek.network.protocol.replica_tags import Standing, carried
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.platform.interning import interned

logger = logging.getLogger("broker.cluster.metadata_cache")

NO_LEADER = -1
LEADER_DURING_DELETE = -2

_PROTOCOL_NAMES = {0: "PLAINTEXT", 1: "SSL", 2: "SASL_PLAINTEXT", 3: "SASL_SSL"}


class TiedConnections:
    """Connections to other brokers that are closed when the metadata says that they are no longer wanted.

    Thread-safe. No method waits for the network.

    A lost machine resets no connection. Without this, a request would wait for its timeout before it went to the
    successor.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._tied: list[tuple[Connection, Callable[[], bool]]] = []

    def add(self, connection: Connection, is_wanted: Callable[[], bool]) -> None:
        """Closes the connection as soon as the metadata makes `is_wanted` false, which it may have done already."""
        with self._lock:
            self._tied.append((connection, is_wanted))
        self.review()

    def review(self) -> None:
        with self._lock:
            self._tied = [(connection, is_wanted) for connection, is_wanted in self._tied if not connection.closed]
            unwanted = [connection for connection, is_wanted in self._tied if not is_wanted()]
        for connection in unwanted:
            connection.close()


class Node(NamedTuple):
    """Where one listener of a broker is reached."""

    id: int
    host: str
    port: int
    rack: str | None


@dataclass(frozen=True, slots=True)
class LiveBroker:
    id: int
    endpoints: Mapping[str, tuple[str, int]]
    """Listener name to (host, port)."""
    rack: str | None

    def node(self, listener: str) -> Node | None:
        address = self.endpoints.get(listener)
        return None if address is None else Node(self.id, address[0], address[1], self.rack)


class PartitionMetadata(NamedTuple):
    """What is told to clients of one partition. One object stands for all partitions of which the same is true."""

    leader: int
    leader_epoch: int
    isr: tuple[int, ...]
    replicas: tuple[int, ...]
    offline_replicas: tuple[int, ...]


Partitions = dict[int, PartitionMetadata]


@dataclass(frozen=True, slots=True)
class MetadataSnapshot:
    """One consistent view. Nothing in it is ever changed."""

    brokers: Mapping[int, LiveBroker] = field(default_factory=dict)
    """The live brokers by id, for every purpose: this one alone until the controller has told of them."""
    topics: Mapping[str, Partitions] = field(default_factory=dict)
    topic_ids: Mapping[str, bytes] = field(default_factory=dict)
    topic_names: Mapping[bytes, str] = field(default_factory=dict)
    controller_id: int = -1
    layout_version: int = 0
    """Grows when topics, their ids or their partition counts change."""
    standings: Mapping[TopicPartition, Standing] = field(default_factory=dict)
    """Of the few partitions that have eligible leader replicas, or wait for a replica."""

    def topic_id(self, topic: str) -> bytes:
        return self.topic_ids.get(topic, ZERO_UUID)

    def partition(self, topic: str, partition: int) -> PartitionMetadata | None:
        partitions = self.topics.get(topic)
        return None if partitions is None else partitions.get(partition)

    def nodes(self, listener: str) -> list[Node]:
        """Every live broker that has this listener, by id."""
        found = [self.brokers[broker].node(listener) for broker in sorted(self.brokers)]
        return [node for node in found if node is not None]


class MetadataCache:
    """Holds the current snapshot. Reading `snapshot` is lock-free, one attribute; updates are serialised by a lock."""

    def __init__(
        self, broker_id: int, on_layout: Callable[[MetadataSnapshot, MetadataSnapshot], None] = lambda old, new: None
    ) -> None:
        """`on_layout` is called under the lock, just before a snapshot with other topics replaces the current one."""
        self._on_layout = on_layout
        self.broker_id = broker_id
        self.snapshot = MetadataSnapshot()
        self.encoded_topics = EncodedTopics()
        self.connections = TiedConnections()
        self.is_told = False
        """Whether the controller has told of the live brokers since the start."""
        self._provisional: dict[str, set[int]] = {}
        """By topic, the partitions in the snapshot that no controller has described yet."""
        self._lock = threading.Lock()

    def begin_with(self, own: LiveBroker) -> None:
        """This broker is live, and it knows of no other until the controller tells of them.

        Kafka's brokers name no broker at all in this moment after their start. librdkafka (2.16) then drops every
        address that it has and never connects again. So this broker is there from the beginning, and there is one
        view of the live brokers: what is shown to clients is also what topics are placed on. That nobody places
        topics on this broker alone because the others are not known yet is the work of `gates/start.py`.
        """
        with self._lock:
            if not self.snapshot.brokers:
                self.snapshot = replace(self.snapshot, brokers={own.id: own})

    def add_provisional(self, stored: Mapping[str, TopicZnode]) -> None:
        """Start with these topics, without leaders. Call it before the first `update`."""
        topics = {
            name: {
                number: interned(PartitionMetadata(NO_LEADER, -1, (), assignment.replicas, ()))
                for number, assignment in znode.assignment.items()
            }
            for name, znode in stored.items()
        }
        with self._lock:
            self._provisional = {name: set(partitions) for name, partitions in topics.items()}
            ids = {name: znode.topic_id for name, znode in stored.items() if znode.topic_id is not None}
            self.snapshot = _with_topics(self.snapshot, topics, ids)

    def keep_provisional(self, stored: Mapping[str, TopicZnode]) -> None:
        """Remove the provisional partitions that are not in `stored`, or belong to an earlier topic of that name."""
        with self._lock:
            gone: dict[str, set[int]] = {}
            for name, numbers in self._provisional.items():
                znode = stored.get(name)
                if znode is None or self._is_replaced(name, znode.topic_id or ZERO_UUID):
                    gone[name] = set(numbers)
                elif missing := numbers - znode.assignment.keys():
                    gone[name] = missing
            self._publish(self._without_provisional(gone))

    def _publish(self, snapshot: MetadataSnapshot) -> None:
        if snapshot.layout_version != self.snapshot.layout_version:
            self._on_layout(self.snapshot, snapshot)
        self.snapshot = snapshot

    def provisional_topics(self) -> list[str]:
        """The topics with a partition that no controller has described yet."""
        with self._lock:
            return list(self._provisional)

    @property
    def is_complete(self) -> bool:
        """Whether a controller has described the live brokers and every partition that existed at the start."""
        with self._lock:
            return self.is_told and not self._provisional

    def _is_replaced(self, topic: str, topic_id: bytes) -> bool:
        return topic_id != ZERO_UUID and self.snapshot.topic_ids.get(topic, topic_id) != topic_id

    def _without_provisional(self, gone: Mapping[str, set[int]]) -> MetadataSnapshot:
        """Forget these provisional partitions, and return the snapshot without them."""
        old = self.snapshot
        if not gone:
            return old
        topics = dict(old.topics)
        for name, numbers in gone.items():
            topics[name] = {number: state for number, state in topics[name].items() if number not in numbers}
            if not topics[name]:
                del topics[name]
        self._settle((name, number) for name, numbers in gone.items() for number in numbers)
        return _with_topics(old, topics, old.topic_ids)

    def _settle(self, partitions: Iterable[tuple[str, int]]) -> None:
        """Mark these partitions as no longer provisional."""
        for name, number in partitions:
            numbers = self._provisional.get(name)
            if numbers is not None:
                numbers.discard(number)
                if not numbers:
                    del self._provisional[name]

    def forget(self, topics: Mapping[str, Partitions]) -> list[TopicPartition]:
        """Remove topics of an earlier snapshot, unless they have been described since. Returns their partitions."""
        with self._lock:
            old = self.snapshot
            gone = [name for name in topics if old.topics.get(name) is topics[name] and name not in self._provisional]
            if gone:
                left = dict(old.topics)
                for name in gone:
                    del left[name]
                self._publish(_with_topics(old, left, old.topic_ids))
            return [TopicPartition(name, index) for name in gone for index in topics[name]]

    def contains(self, topic: str, partition: int) -> bool:
        partitions = self.snapshot.topics.get(topic)
        return partitions is not None and partition in partitions

    def contains_topic(self, topic: str) -> bool:
        return topic in self.snapshot.topics

    def topic_id(self, topic: str) -> bytes:
        return self.snapshot.topic_ids.get(topic, ZERO_UUID)

    def topic_name(self, topic_id: bytes) -> str | None:
        return self.snapshot.topic_names.get(topic_id)

    def partition_state(self, topic: str, partition: int) -> PartitionMetadata | None:
        return self.snapshot.partition(topic, partition)

    def partition_count(self, topic: str) -> int | None:
        partitions = self.snapshot.topics.get(topic)
        return None if partitions is None else len(partitions)

    def is_alive(self, broker_id: int) -> bool:
        """Whether the broker is registered, as far as this broker knows."""
        return broker_id in self.snapshot.brokers

    @property
    def controller_id(self) -> int | None:
        """The controller, if it is among the live brokers."""
        snapshot = self.snapshot
        return snapshot.controller_id if snapshot.controller_id in snapshot.brokers else None

    def broker_node(self, broker_id: int, listener: str) -> Node | None:
        broker = self.snapshot.brokers.get(broker_id)
        return None if broker is None else broker.node(listener)

    def controller_node(self, listener: str) -> Node | None:
        return self.broker_node(self.snapshot.controller_id, listener)

    def topic_partitions(self) -> Iterable[TopicPartition]:
        for topic, partitions in self.snapshot.topics.items():
            for partition in partitions:
                yield TopicPartition(topic, partition)

    def update(self, request: UpdateMetadataRequest, version: int) -> list[TopicPartition]:
        """Apply an UpdateMetadata request; returns the partitions it deleted.

        Live brokers are replaced entirely; partition states are merged, and leader -2 removes one. A topic that
        has another id was deleted unseen: its partitions count as deleted, and only those in the request remain.
        """
        with self._lock:
            old = self._without_provisional(
                {
                    topic.topic_name: set(self._provisional[topic.topic_name])
                    for topic in request.topic_states
                    if topic.topic_name in self._provisional and self._is_replaced(topic.topic_name, topic.topic_id)
                }
            )
            brokers = {broker.id: broker for broker in map(_live_broker, request.live_brokers)}
            self._warn_about_listeners(brokers)
            ids = _merge_topic_ids(old.topic_ids, request)
            topics: Mapping[str, Partitions] = old.topics
            deleted: list[TopicPartition] = []
            states = list(_states(request, version))
            if states:
                topics = _merge_states(_without_replaced(old, ids, deleted), states, deleted)
                gone = {tp.topic for tp in deleted if tp.topic not in topics}
                if gone:
                    ids = {name: topic_id for name, topic_id in ids.items() if name not in gone}
            names = old.topic_names if ids is old.topic_ids else _names(ids)
            changed = ids is not old.topic_ids or _counts_differ(
                old.topics, topics, {state.topic_name for state in states}
            )
            layout_version = old.layout_version + changed
            standings = _merge_standings(old.standings, states, deleted)
            self._publish(
                MetadataSnapshot(brokers, topics, ids, names, request.controller_id, layout_version, standings)
            )
            if self._provisional:
                self._settle((state.topic_name, state.partition_index) for state in states)
            self.is_told = True
        self.connections.review()
        return deleted

    def _warn_about_listeners(self, brokers: Mapping[int, LiveBroker]) -> None:
        own = brokers.get(self.broker_id)
        if own is not None and any(broker.endpoints.keys() != own.endpoints.keys() for broker in brokers.values()):
            logger.error(
                "Listeners are not identical across brokers: %s", {b.id: b.endpoints for b in brokers.values()}
            )


def _with_topics(old: MetadataSnapshot, topics: Mapping[str, Partitions], ids: Mapping[str, bytes]) -> MetadataSnapshot:
    ids = {name: topic_id for name, topic_id in ids.items() if name in topics}
    return replace(old, topics=topics, topic_ids=ids, topic_names=_names(ids), layout_version=old.layout_version + 1)


def _names(ids: Mapping[str, bytes]) -> dict[bytes, str]:
    return {topic_id: name for name, topic_id in ids.items()}


def _live_broker(broker: object) -> LiveBroker:
    endpoints = getattr(broker, "endpoints", None)
    if endpoints:
        addresses = {endpoint.listener: (endpoint.host, endpoint.port) for endpoint in endpoints}
        # Versions without listener names carry the security protocol only, and the listener is named after it.
        if "" in addresses or None in addresses:
            addresses = {_PROTOCOL_NAMES[e.security_protocol]: (e.host, e.port) for e in endpoints}
    else:
        addresses = {"PLAINTEXT": (broker.v0_host, broker.v0_port)}  # type: ignore[attr-defined]
    return LiveBroker(broker.id, addresses, broker.rack or None)  # type: ignore[attr-defined]


def _states(request: UpdateMetadataRequest, version: int) -> Iterable[UpdateMetadataPartitionState]:
    if version >= 5:
        for topic in request.topic_states:
            for state in topic.partition_states:
                state.topic_name = topic.topic_name
                yield state
    else:
        yield from request.ungrouped_partition_states


def _merge_standings(
    old: Mapping[TopicPartition, Standing], states: list[UpdateMetadataPartitionState], deleted: list[TopicPartition]
) -> Mapping[TopicPartition, Standing]:
    if not old and not any(state.unknown_tags for state in states):
        return old
    standings = dict(old)
    for tp in deleted:
        standings.pop(tp, None)
    for state in states:
        tp, standing = TopicPartition(state.topic_name, state.partition_index), carried(state, Standing)
        if standing is None:
            standings.pop(tp, None)
        else:
            standings[tp] = standing
    return standings


def _counts_differ(old: Mapping[str, Partitions], new: Mapping[str, Partitions], names: Iterable[str]) -> bool:
    return any(len(old.get(name, ())) != len(new.get(name, ())) for name in names)


def _merge_topic_ids(old: Mapping[str, bytes], request: UpdateMetadataRequest) -> Mapping[str, bytes]:
    changed = {topic.topic_name: topic.topic_id for topic in request.topic_states}
    if all(old.get(name, ZERO_UUID) == topic_id for name, topic_id in changed.items()):
        return old
    ids = {name: topic_id for name, topic_id in old.items() if name not in changed}
    ids.update((name, topic_id) for name, topic_id in changed.items() if topic_id != ZERO_UUID)
    return ids


def _without_replaced(
    old: MetadataSnapshot, ids: Mapping[str, bytes], deleted: list[TopicPartition]
) -> Mapping[str, Partitions]:
    if ids is old.topic_ids:
        return old.topics
    replaced = {name for name, topic_id in old.topic_ids.items() if ids.get(name, topic_id) != topic_id}
    deleted.extend(TopicPartition(name, index) for name in sorted(replaced) for index in old.topics.get(name, ()))
    return {name: partitions for name, partitions in old.topics.items() if name not in replaced}


def _merge_states(
    old: Mapping[str, Partitions], states: list[UpdateMetadataPartitionState], deleted: list[TopicPartition]
) -> Mapping[str, Partitions]:
    topics = dict(old)
    for state in states:
        topic, partition = state.topic_name, state.partition_index
        is_deleted = state.leader == LEADER_DURING_DELETE
        if is_deleted and partition not in topics.get(topic, ()):
            continue
        partitions = topics.setdefault(topic, {})
        if partitions is old.get(topic):  # earlier snapshots keep theirs
            partitions = topics[topic] = dict(partitions)
        if is_deleted:
            deleted.append(TopicPartition(topic, partition))
            del partitions[partition]
            if not partitions:
                del topics[topic]
        else:
            partitions[partition] = interned(
                PartitionMetadata(
                    state.leader,
                    state.leader_epoch,
                    tuple(state.isr),
                    tuple(state.replicas),
                    tuple(state.offline_replicas),
                )
            )
    return topics
