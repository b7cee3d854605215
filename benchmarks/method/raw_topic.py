"""A topic for one workload: creates it, connects raw clients to its leaders and checks what they wrote."""

from __future__ import annotations

import itertools
import socket
import ssl
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from benchmarks.method.raw_clients import CLIENT_ID, WAIT_S, Committer, Fetcher, Producer, connect, records_in
from benchmarks.method.targets import CLOCK, cpu_seconds
from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestTopic
from odradek.timer.polling import wait_until

_LATEST = -1
_NUMBERS = itertools.count()


@dataclass(frozen=True)
class Brokers:
    """The running brokers of one target."""

    bootstrap: str
    pids: Sequence[int]
    log_dirs: Sequence[Path]
    tls: ssl.SSLContext | None = None
    tls_ports: Mapping[int, int] = field(default_factory=dict)
    """By the port of the same broker's plaintext listener."""
    machine: Sequence[int] = (0,)
    """The ids of the brokers on the first machine."""

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))


def _wait(condition: Callable[[], bool]) -> bool:
    return wait_until(condition, CLOCK, WAIT_S * 1000, 10)


class RawTopic:
    """Create one with `raw_topic`. Its methods raise RuntimeError when the brokers do not do as expected."""

    def __init__(self, brokers: Brokers, client: ClusterClient, name: str, partitions: int, stack: ExitStack) -> None:
        self.name = name
        self._brokers = brokers
        self.client = client
        self._stack = stack
        self._producers: list[tuple[Producer, int]] = []
        self._committers: list[Committer] = []

        def has_leaders() -> bool:
            # Every broker is asked: a leader rejects Produce requests until its own metadata has the topic.
            request = MetadataRequest(topics=[MetadataRequestTopic(name=name)], allow_auto_topic_creation=False)
            topics = (client.call_broker(broker, request).topics[0] for broker in client.brokers())
            return all(sum(each.leader_id >= 0 for each in topic.partitions) == partitions for topic in topics)

        if not _wait(has_leaders):
            raise RuntimeError(f"{name} has partitions without a leader")
        self.metadata = client.topic(name)
        if not _wait(lambda: len(self.end_offsets()) == partitions):
            raise RuntimeError(f"the leaders of {name} do not serve it")

    def producer(
        self, version: int, partition: int, batch: bytes, acks: int, *, idempotent: bool = False, tls: bool = False
    ) -> Producer:
        identity = self.producer_id() if idempotent else (-1, -1)
        producer = Producer(self._to_leader(partition, tls), version, self.name, partition, batch, acks, identity)
        self._producers.append((producer, records_in(batch)))
        return producer

    def fetcher(self, version: int, partition: int, batch: bytes) -> Fetcher:
        return Fetcher(self._to_leader(partition), version, self.name, self.metadata.topic_id, partition, batch)

    def committer(self, version: int, group: str) -> Committer:
        if not _wait(lambda: not self._committed(group).error_code):
            raise RuntimeError(f"the coordinator of {group} did not load")
        address = self.client.coordinator(group)
        sock = self._stack.enter_context(connect(address.host, address.port))
        self._committers.append(Committer(sock, version, group, self.name))
        return self._committers[-1]

    def end_offsets(self) -> dict[int, int]:
        """The high watermark of each partition whose leader responds without an error."""
        by_leader: dict[int, list[ListOffsetsPartition]] = {}
        for number, each in self.metadata.partitions.items():
            entry = ListOffsetsPartition(partition_index=number, timestamp=_LATEST)
            by_leader.setdefault(each.leader, []).append(entry)
        found: dict[int, int] = {}
        for leader, entries in by_leader.items():
            topics = [ListOffsetsTopic(name=self.name, partitions=entries)]
            response = self.client.call_broker(leader, ListOffsetsRequest(replica_id=-1, topics=topics))
            found |= {
                each.partition_index: each.offset for each in response.topics[0].partitions if not each.error_code
            }
        return found

    def verify(self) -> None:
        """Wait until end offsets equal the acknowledged records, and check committed offsets in the same way."""
        expected: Counter[int] = Counter()
        for producer, records in self._producers:
            expected[producer.partition] += producer.acknowledged * records
        self.expect_ends(expected)
        for each in self._committers:
            offset = self._committed(each.group).topics[0].partitions[0].committed_offset
            if offset != each.acknowledged:
                raise RuntimeError(f"{each.group} is at offset {offset}, acknowledged was {each.acknowledged}")

    def expect_ends(self, expected: Counter[int]) -> None:
        """Wait until the partitions have these end offsets."""
        if not _wait(lambda: Counter(self.end_offsets()) == expected):
            raise RuntimeError(f"the end offsets are {self.end_offsets()}, acknowledged were {dict(expected)}")

    def _committed(self, group: str) -> Any:
        topics = [OffsetFetchRequestTopic(name=self.name, partition_indexes=[0])]
        request = OffsetFetchRequest(group_id=group, topics=topics)
        return self.client.call_broker(self.client.coordinator(group).id, request, max_version=7)

    def producer_id(self, transactional_id: str | None = None) -> tuple[int, int]:
        """A new producer id and its epoch."""
        request = InitProducerIdRequest(transactional_id=transactional_id, transaction_timeout_ms=60_000)
        responses = []

        def is_granted() -> bool:
            if transactional_id is None:
                responses.append(self.client.call_any(request))
            else:
                responses.append(self.client.call_coordinator(transactional_id, TRANSACTION_COORDINATOR, request))
            return not responses[-1].error_code

        if not _wait(is_granted):
            raise RuntimeError(f"no producer id: {responses[-1]}")
        return responses[-1].producer_id, responses[-1].producer_epoch

    def _to_leader(self, partition: int, tls: bool = False) -> socket.socket:
        return self.connect(self.metadata.partitions[partition].leader, tls)

    def connect(self, broker: int, tls: bool = False) -> socket.socket:
        """A socket that is closed with the topic."""
        address = self.client.brokers()[broker]
        port = self._brokers.tls_ports[address.port] if tls else address.port
        return self._stack.enter_context(connect(address.host, port, self._brokers.tls if tls else None))


@contextmanager
def raw_topic(
    brokers: Brokers,
    partitions: int = 1,
    replicas: int = 1,
    *,
    configs: Mapping[str, str] | None = None,
    assignment: Sequence[list[int]] = (),
    keep: bool = False,
) -> Iterator[RawTopic]:
    """A new topic. At the end its clients are closed and it is deleted, unless `keep` is set.

    `assignment` lists the brokers of each partition, in place of `partitions` and `replicas`.
    The end waits for the files to go, so that removing them does not disturb the next measurement.
    """
    name = f"load-{next(_NUMBERS)}"
    with ExitStack() as stack:
        client = stack.enter_context(
            ClusterClient(brokers.bootstrap, CLIENT_ID, CLOCK, topic_patience_ms=WAIT_S * 1000)
        )
        topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=replicas)
        topic.configs = [CreatableTopicConfig(name=key, value=value) for key, value in (configs or {}).items()]
        if assignment:
            partitions, topic.num_partitions, topic.replication_factor = len(assignment), -1, -1
            topic.assignments = [
                CreatableReplicaAssignment(partition_index=number, broker_ids=each)
                for number, each in enumerate(assignment)
            ]
        result = client.call_controller(CreateTopicsRequest(topics=[topic])).topics[0]
        if result.error_code:
            raise RuntimeError(f"the topic was not created: {result}")
        deletion = DeleteTopicsRequest(topic_names=[name], timeout_ms=WAIT_S * 1000)
        if not keep:
            stack.callback(_wait, lambda: not any(any(each.glob(f"{name}-*")) for each in brokers.log_dirs))
            stack.callback(client.call_controller, deletion, max_version=5)
        yield RawTopic(brokers, client, name, partitions, stack)
