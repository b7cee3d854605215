"""Builds the share coordinator, the persister and the dead-letter writer. None starts a thread before it is used."""

from __future__ import annotations

from functools import partial

from odradek.broker.assembly.coordinators.dead_letters import make_dead_letter_writer
from odradek.broker.assembly.coordinators.shortcuts import local_broker_id
from odradek.broker.assembly.coordinators.transactions import MetadataLeaders, PeerConnections
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.coordinator import ShareCoordinator
from odradek.broker.coordinators.share.log import ReplicatedStateLog
from odradek.broker.coordinators.share.outbox import MakeSenders
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.coordinators.share.routing_persister import RoutingPersister
from odradek.broker.coordinators.transactions.broker_workers import BrokerWorkers
from odradek.broker.internal_topic_names import SHARE_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.log.topic_partition import TopicPartition
from odradek.timer.scheduler import Scheduler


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
