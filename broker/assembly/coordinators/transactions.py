"""The transaction coordinator's ties to the broker: its log, the metadata, and connections to other brokers."""

from __future__ import annotations

import threading
from typing import Any

from odradek.broker.coordinators.internal_topic import InternalTopic
from odradek.broker.coordinators.transactions.config import TransactionConfig
from odradek.broker.coordinators.transactions.coordinator import TransactionCoordinator
from odradek.broker.coordinators.transactions.markers import MarkerManager
from odradek.broker.coordinators.transactions.partition_adder import PartitionAdder
from odradek.broker.coordinators.transactions.state_manager import TransactionStateManager
from odradek.broker.coordinators.transactions.verifier import TransactionVerifier, UnsupportedByPeerError
from odradek.broker.requests.context import BrokerContext
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.client.peer_connection import Openings, PeerConnection
from odradek.network.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.scheduler import Scheduler

VERIFY_VERSION = 4
MARKERS_VERSION = 1
MARKERS_WITH_TRANSACTION_VERSION = 2


class PeerConnections:
    """One connection a broker for one sender; closed when a call fails or the broker leaves, made again at the next.

    Each broker is called by one thread only (see `workers`).
    """

    def __init__(self, broker: BrokerContext, client_id: str) -> None:
        self._broker = broker
        self._client_id = client_id
        self._lock = threading.Lock()
        self._open: dict[int, Connection] = {}
        self._openings: Openings = set()
        self._is_closed = False

    def call(self, broker_id: int, message: Any, version: int) -> Any:
        """Send and wait; raises OSError when there is no answer."""
        try:
            return self.get(broker_id).call(message, version)
        except OSError:
            self.drop(broker_id)
            raise

    def get(self, broker_id: int) -> Connection:
        """The connection to a broker, which its first request opens; raises ConnectionFailed."""
        with self._lock:
            known = self._open.get(broker_id)
        if known is not None and not known.closed:
            return known
        config, cache = self._broker.config, self._broker.metadata_cache
        listener = config.inter_broker_listener_name
        node = cache.broker_node(broker_id, listener)
        if node is None:
            raise ConnectionFailed(f"broker {broker_id} has no endpoint on {listener}")
        made = PeerConnection(
            node.host,
            node.port,
            self._client_id,
            self._broker.clock,
            socket_timeout_ms=config.get_int("request.timeout.ms"),
            wrap=self._broker.peer_security.inter_broker,
            check=self._broker.peer_check,
            broker_id=broker_id,
            openings=self._openings,
        )
        with self._lock:
            self._open[broker_id] = made
        cache.connections.add(made, lambda: cache.broker_node(broker_id, listener) == node and not self._is_closed)
        return made

    def drop(self, broker_id: int) -> None:
        """Close the connection to a broker."""
        with self._lock:
            known = self._open.pop(broker_id, None)
        if known is not None:
            known.close()

    def close(self) -> None:
        """Close all; calls under way fail, and so do later ones."""
        with self._lock:
            self._is_closed = True
            connections = list(self._open.values())
            self._open.clear()
        for connection in connections:
            connection.close()


class MetadataLeaders:
    """Leaders as the metadata cache knows them, and deletions as ZooKeeper does.

    That the cache does not have a partition says nothing by itself: a broker that has just started may lead a partition
    of the coordinator before the controller has told it of any other.
    """

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def is_deleted(self, partition: TopicPartition) -> bool:
        """Whether the partition is gone or marked for deletion. It asks ZooKeeper unless the metadata cache has it.

        A deletion counts as soon as it is asked for: what is deleted has no leader any more, and never again one.
        """
        if self._broker.metadata_cache.contains(partition.topic, partition.partition):
            return False
        try:
            self._broker.zk.sync()
            known = self._broker.zk.topic(partition.topic)
            if known is None or partition.partition not in known.assignment:
                return True
            return self._broker.zk.topic_marked_for_deletion(partition.topic)
        except (ZkError, PayloadError):
            return False

    def live_leader(self, partition: TopicPartition) -> int | None:
        state = self._broker.metadata_cache.partition_state(partition.topic, partition.partition)
        if state is None or not self._broker.metadata_cache.is_alive(state.leader):
            return None
        return state.leader


class Transactions:
    """Everything of this broker that has to do with transactions: started and stopped as one."""

    def __init__(self, broker: BrokerContext, scheduler: Scheduler) -> None:
        config = broker.config
        self._connections = PeerConnections(broker, f"broker-{broker.broker_id}-txn-marker-sender")
        self._questions = PeerConnections(broker, f"AddPartitionsManager-{broker.broker_id}")
        self._versions: dict[int, tuple[Connection, bool]] = {}
        known = broker.zk.topic(TRANSACTION_TOPIC)
        partitions = (
            len(known.assignment) if known is not None else config.get_int("transaction.state.log.num.partitions")
        )
        settings = TransactionConfig.from_kafka_config(config)
        topic = InternalTopic(
            TRANSACTION_TOPIC, broker.replica_manager, lambda question: self.verifier.verify(question)
        )
        store = self._store = TransactionStateManager(
            topic, partitions, broker.clock, settings, broker.metrics, lambda: broker.features.has_kafka4
        )
        self._leaders = MetadataLeaders(broker)
        markers = MarkerManager(
            store,
            self._leaders,
            self._send_markers,
            scheduler,
            clock=broker.clock,
            workers=broker.workers,
            metrics=broker.metrics,
            has_several_disks=lambda: broker.replica_manager.disks.has_several,
        )
        self.coordinator = TransactionCoordinator(
            store,
            markers,
            broker.producer_ids,
            scheduler,
            broker.clock,
            settings,
        )
        self.verifier = TransactionVerifier(
            self._coordinator_of, self._ask, clock=broker.clock, workers=broker.workers, metrics=broker.metrics
        )
        holds = broker.config.get_int("odradek.request.hold.max.ms") > 0
        self.partition_adder = PartitionAdder(self.verifier.verify, scheduler, broker.clock, settings, is_eager=holds)
        self.coordinator.startup()

    def set_partitions(self, count: int) -> None:
        """Use the partition count of a state topic that was created after the start."""
        self._store.partitions = count

    def shutdown(self) -> None:
        """Stop threads and close connections."""
        self._connections.close()
        self._questions.close()
        self.verifier.shutdown()
        self.coordinator.shutdown()

    def _send_markers(self, broker_id: int, request: WriteTxnMarkersRequest) -> Any:
        """Send a WriteTxnMarkers request to a broker, in the version that its markers need.

        A broker that has not seen the `kafka4` feature yet closes the connection, and the markers are retried.
        """
        needs_version = any(marker.transaction_version for marker in request.markers)
        version = MARKERS_WITH_TRANSACTION_VERSION if needs_version else MARKERS_VERSION
        return self._connections.call(broker_id, request, version)

    def _coordinator_of(self, transactional_id: str) -> int | None:
        partition = TopicPartition(TRANSACTION_TOPIC, self._store.partition_of(transactional_id))
        return self._leaders.live_leader(partition)

    def _ask(self, broker_id: int, request: AddPartitionsToTxnRequest) -> Any:
        connection = self._questions.get(broker_id)
        known = self._versions.get(broker_id)
        if known is None or known[0] is not connection:
            response = self._questions.call(broker_id, ApiVersionsRequest(), 0)
            newest = {entry.api_key: entry.max_version for entry in response.api_keys}
            known = connection, newest.get(request.API_KEY, -1) >= VERIFY_VERSION
            self._versions[broker_id] = known
        if not known[1]:
            raise UnsupportedByPeerError(broker_id)
        return self._questions.call(broker_id, request, VERIFY_VERSION)
