"""Share consumers on one Odradek broker and on a warm Apache Kafka 4.4.0.

    python -m benchmarks.throughput.share_groups [--quick] [--json] [--rounds N] [--only TEXT]

Each window is a new group that drains four partitions of 100-byte records, which were produced in batches of 500. Each
consumer has its own connection and share session, takes 500 records a fetch, and accepts them with its next fetch. The
consumers are sockets in this process that decode responses but not records, so that the broker limits the rate. Both
brokers allow 10,000 records in flight in a partition, and Kafka's share coordinator writes without delay. The memory
is the broker's resident size at the end of the window.
"""

from __future__ import annotations

import contextlib
import selectors
import subprocess
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.method.targets import (
    CLOCK,
    HOST,
    BrokerTarget,
    KafkaTarget,
    OdradekTarget,
    resident_mb,
    start_zookeeper,
)
from odradek.dev.children.child import free_ports
from odradek.dev.polling import wait_until
from odradek.log.records.record import BatchBuilder
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages import incremental_alter_configs as configs
from odradek.network.protocol.messages import share_fetch
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.timer.chance import SystemChance
from tests.reference import kafka, kraft

TOPIC, PARTITIONS, BATCH, RECORDS = "jobs", 4, 500, 2_000_000
MAX_BYTES = 64 << 10
"""One batch. Kafka visits every batch within this limit, so a larger one slows it down."""
CONSUMERS = (1, 10, 100)
_ACCEPT, _GROUP_RESOURCE, _TIMEOUT_MS = 1, 32, 60_000
_SETTINGS = {
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "share.coordinator.state.topic.num.partitions": str(PARTITIONS),
    "group.share.partition.max.record.locks": "10000",
    "group.share.max.partition.max.record.locks": "10000",
}


class KraftTarget(KafkaTarget):
    """Apache Kafka 4 as broker and controller in one process."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory, "", kafka.libraries(kraft.VERSION), _SETTINGS)
        del self._settings["broker.id"], self._settings["zookeeper.connect"]
        self._settings |= kraft.node_settings(self.address, free_ports(1)[0])
        self._settings |= {"share.coordinator.append.linger.ms": "0", "group.share.assignment.interval.ms": "0"}

    def prepare(self, environment: dict[str, str]) -> None:
        subprocess.run(kraft.format_command(self.directory / "server.properties"), capture_output=True, check=True)


class Consumer:
    """One share session with one fetch in flight."""

    def __init__(self, connection: Connection, group: str, topic_id: bytes, partitions: list[int]) -> None:
        self.connection = connection
        self._topic_id = topic_id
        self._named = [share_fetch.FetchPartition(partition_index=number) for number in partitions]
        self._request = share_fetch.ShareFetchRequest(
            group_id=group, member_id=_new_id(), max_wait_ms=200, min_bytes=1, max_records=BATCH, batch_size=BATCH
        )
        self._request.max_bytes = MAX_BYTES

    def send(self, *, is_final: bool = False) -> None:
        request = self._request
        request.topics = (
            [share_fetch.FetchTopic(topic_id=self._topic_id, partitions=self._named)] if self._named else []
        )
        request.share_session_epoch = -1 if is_final else request.share_session_epoch
        self.connection.send_request(request, 2)
        request.share_session_epoch += 1

    def receive(self) -> int:
        """The number of records acquired, which the next request accepts."""
        response: Any = self.connection.receive_response(_TIMEOUT_MS)
        partitions = [partition for topic in response.responses for partition in topic.partitions]
        if response.error_code or any(each.error_code or each.acknowledge_error_code for each in partitions):
            raise RuntimeError(f"a share fetch failed: {response}")
        self._named = [_accepting(each) for each in partitions if each.acquired_records]
        return sum(each.last_offset - each.first_offset + 1 for part in partitions for each in part.acquired_records)


def _accepting(partition: share_fetch.PartitionData) -> share_fetch.FetchPartition:
    batches = [
        share_fetch.AcknowledgementBatch(
            first_offset=each.first_offset, last_offset=each.last_offset, acknowledge_types=[_ACCEPT]
        )
        for each in partition.acquired_records
    ]
    return share_fetch.FetchPartition(partition_index=partition.partition_index, acknowledgement_batches=batches)


def _new_id() -> str:
    return to_text(new_uuid(SystemChance()))


class Bench:
    """A broker with the records."""

    def __init__(self, broker: BrokerTarget, records: int) -> None:
        self._broker = broker
        self._records = records
        broker.create_topic(TOPIC, PARTITIONS)
        builder = BatchBuilder()
        for number in range(BATCH):
            builder.append(CLOCK.wall_ms(), None, b"%0100d" % number, ())
        batch = bytes(builder.build())
        with self._connect() as connection:
            for number in range(records // BATCH):
                data = [PartitionProduceData(index=number % PARTITIONS, records=batch)]
                topics = [TopicProduceData(name=TOPIC, partition_data=data)]
                request = ProduceRequest(acks=1, timeout_ms=_TIMEOUT_MS, topic_data=topics)
                _repeat(connection, request, 9, lambda done: not done.responses[0].partition_responses[0].error_code)
            metadata = connection.call(MetadataRequest(topics=[MetadataRequestTopic(name=TOPIC)]), 12)
        self._topic_id: bytes = metadata.topics[0].topic_id

    def workloads(self, number: int) -> Workloads:
        return {f"share consumers: {count}": partial(self._drain, f"group-{number}", count) for count in CONSUMERS}

    def _connect(self) -> Connection:
        return Connection(HOST, int(self._broker.address.rpartition(":")[2]), "benchmark", CLOCK)

    def _create(self, group: str) -> None:
        """A group whose share partitions exist, and start at the earliest offset."""
        earliest = configs.AlterableConfig(name="share.auto.offset.reset", value="earliest")
        resource = configs.AlterConfigsResource(resource_type=_GROUP_RESOURCE, resource_name=group, configs=[earliest])
        join = ShareGroupHeartbeatRequest(group_id=group, member_id=_new_id(), subscribed_topic_names=[TOPIC])

        def is_assigned(response: Any) -> bool:
            join.member_epoch = 0 if response.error_code else response.member_epoch
            return response.assignment is not None and bool(response.assignment.topic_partitions)

        with self._connect() as connection:
            connection.call(configs.IncrementalAlterConfigsRequest(resources=[resource]), 1)
            connection.call(FindCoordinatorRequest(coordinator_keys=[group]), 4)
            _repeat(connection, join, 1, is_assigned)
        time.sleep(0.2)  # for the config to be applied

    def _drain(self, group: str, count: int) -> Found:
        self._create(group)
        with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
            consumers = []
            for number in range(count):
                own = list(range(number % PARTITIONS, PARTITIONS, count))  # as the assignor spreads them
                consumer = Consumer(stack.enter_context(self._connect()), group, self._topic_id, own)
                selector.register(consumer.connection.fileno(), selectors.EVENT_READ, consumer)
                consumers.append(consumer)
            began, received = time.perf_counter(), 0
            for consumer in consumers:
                consumer.send()
            while received < self._records:
                if time.perf_counter() - began > _TIMEOUT_MS / 1000:
                    raise RuntimeError(f"only {received} of {self._records} records were delivered")
                for key, _ in selector.select(1):
                    received += key.data.receive()
                    key.data.send()
            seconds = time.perf_counter() - began
            for consumer in consumers:
                received += consumer.receive()
                consumer.send(is_final=True)
                consumer.receive()
        if received != self._records:
            raise RuntimeError(f"{received} deliveries of {self._records} records")
        return {"records/s": self._records / seconds, "MB of memory": resident_mb(self._broker.pid)}


def _repeat(connection: Connection, request: Any, version: int, is_done: Callable[[Any], bool]) -> None:
    if not wait_until(lambda: is_done(connection.call(request, version)), CLOCK, _TIMEOUT_MS):
        raise RuntimeError(f"{type(request).__name__} did not succeed")


def main() -> None:
    options = parser_of(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        ours = OdradekTarget(directory, zookeeper.connect, {**_SETTINGS, "odradek.initial.features": "kafka4"})
        benches = {}
        for broker in (ours, KraftTarget(directory)):
            stack.callback(broker.stop)
            broker.start()
            benches[broker.name] = Bench(broker, RECORDS // 10 if options.quick else RECORDS).workloads
        rounds = options.rounds or (1 if options.quick else 5)
        outcome = run_rounds(benches, rounds, options.only, limits_of(options), family=lambda _: "share")
    report(outcome, options.json)


if __name__ == "__main__":
    main()
