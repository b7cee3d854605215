"""Builds the share coordinator, the persister and the dead-letter writer. None starts a thread before it is used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial

from odradek.broker.assembly.coordinators.shortcuts import has_shortcuts, local_broker_id
from odradek.broker.assembly.coordinators.transactions import MetadataLeaders, PeerConnections
from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.coordinator import ShareCoordinator
from odradek.broker.coordinators.share.log import ReplicatedStateLog
from odradek.broker.coordinators.share.outbox import MakeSenders, Transport
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.coordinators.share.routing_persister import RoutingPersister
from odradek.broker.coordinators.transactions.broker_workers import BrokerWorkers
from odradek.broker.requests.context import BrokerContext
from odradek.broker.share_partitions.dead_letters.topics import DeadLetterTopics
from odradek.broker.share_partitions.dead_letters.writer import DeadLetterWriter
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.timer.scheduler import Scheduler

PRODUCE_VERSION = 9
_CREATE_TOPICS_VERSION = 5


class BrokerCluster:
    """The `Cluster` of a broker.

    The metadata cache can lag or be incomplete, so the partition count and deletions come from ZooKeeper.
    """

    def __init__(self, broker: BrokerContext) -> None:
        self.state_partitions: int | None = None
        self._broker = broker
        self._leaders = MetadataLeaders(broker)

    def ensure_state_topic(self) -> None:
        broker = self._broker
        if self.state_partitions is not None and broker.metadata_cache.contains_topic(SHARE_TOPIC):
            return
        topic = broker.zk.topic(SHARE_TOPIC)
        if topic is not None:
            self.state_partitions = len(topic.assignment)
        elif broker.features.has_kafka4:
            broker.auto_topic_creation.create([SHARE_TOPIC])

    def coordinator_of(self, state_partition: int) -> int | None:
        return self._leaders.live_leader(TopicPartition(SHARE_TOPIC, state_partition))

    def has_partition(self, key: ShareKey) -> bool:
        snapshot = self._broker.metadata_cache.snapshot
        name = snapshot.topic_names.get(key.topic_id)
        return name is not None and snapshot.partition(name, key.partition) is not None

    def deleted_topics(self, topic_ids: set[bytes]) -> set[bytes]:
        unknown = topic_ids - self._broker.metadata_cache.snapshot.topic_names.keys()
        if not unknown:
            return unknown
        zk = self._broker.zk
        zk.sync()
        return unknown - {topic.topic_id for topic in zk.topics(sorted(zk.topic_names())).values()}


class ShareState:
    """The parts of a broker that store the state and the dead letters of share groups."""

    def __init__(self, broker: BrokerContext, scheduler: Scheduler) -> None:
        cluster = BrokerCluster(broker)
        self._connections = PeerConnections(broker, f"broker-{broker.broker_id}-share-persister")
        self.coordinator = ShareCoordinator(
            partial(ReplicatedStateLog, broker.replica_manager),
            cluster,
            ShareCoordinatorConfig.from_kafka_config(broker.config),
            scheduler,
            broker.clock,
            broker.metrics,
            partial(broker.replica_manager.partitions.availability.keeps_writes_away, SHARE_TOPIC),
        )
        self.persister = RoutingPersister(
            local_broker_id(broker),
            self.coordinator,
            cluster,
            self._connections.call,
            _senders(broker, "share-persister"),
            scheduler,
            broker.clock,
        )
        self._producers = PeerConnections(broker, f"broker-{broker.broker_id}-dead-letters")
        self.dead_letters = make_dead_letter_writer(
            broker, self._producers.call, _senders(broker, "share-dead-letters"), scheduler
        )

    def shutdown(self) -> None:
        """Close the connections and stop the threads."""
        self._connections.close()
        self._producers.close()
        self.persister.shutdown()
        self.dead_letters.shutdown()


def _senders(broker: BrokerContext, name: str) -> MakeSenders:
    return partial(BrokerWorkers, name, clock=broker.clock, workers=broker.workers)


def make_dead_letter_writer(
    broker: BrokerContext, transport: Transport, make_senders: MakeSenders, scheduler: Scheduler
) -> DeadLetterWriter:
    """Build the broker's writer of dead letters. The caller shuts it down."""

    def produce(leader: int, tp: TopicPartition, batch: bytearray, on_done: Callable[[ErrorCode], None]) -> None:
        timeout_ms = broker.config.get_int("request.timeout.ms") // 2  # the leader answers before the call times out
        if leader == local_broker_id(broker):
            broker.replica_manager.append_records(
                timeout_ms, ALL_REPLICAS, {tp: batch}, AppendOrigin.CLIENT, lambda results: on_done(results[tp].error)
            )
            return
        data = TopicProduceData(name=tp.topic, partition_data=[PartitionProduceData(index=tp.partition, records=batch)])
        request = ProduceRequest(acks=ALL_REPLICAS, timeout_ms=timeout_ms, topic_data=[data])
        response = transport(leader, request, PRODUCE_VERSION)
        on_done(ErrorCode.of(response.responses[0].partition_responses[0].error_code))

    topics = DeadLetterTopics(
        broker.config,
        broker.metadata_cache,
        broker.zk.topic_config,
        partial(_create_topic, broker),
    )
    return DeadLetterWriter(
        broker.broker_id,
        broker.share_settings.of,
        topics,
        broker.replica_manager.partitions.get_log,
        produce,
        make_senders,
        scheduler,
        broker.clock,
        broker.metrics,
        lambda: broker.replica_manager.remote_tier,
    )


def _create_topic(broker: BrokerContext, name: str, configs: Mapping[str, str]) -> None:
    """Start the creation of a topic of the default size. Raises ApiError and OSError."""
    if has_shortcuts(broker):
        broker.topic_admin.create_topic(name, configs=configs)
        return
    controller = broker.metadata_cache.controller_id
    if controller is None:
        raise ApiError(ErrorCode.NOT_CONTROLLER)
    entries = [CreatableTopicConfig(name=key, value=value) for key, value in configs.items()]
    topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, configs=entries)
    with closing(PeerConnections(broker, f"broker-{broker.broker_id}-dead-letters")) as peers:
        (result,) = peers.call(
            controller, CreateTopicsRequest(topics=[topic], timeout_ms=0), _CREATE_TOPICS_VERSION
        ).topics
    code = ErrorCode.of(result.error_code)
    if code not in (ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT):  # without a timeout, the latter means accepted
        raise ApiError(code, f"Creating topic {name} failed with {code.name}: {result.error_message}")
