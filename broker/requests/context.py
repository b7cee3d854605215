"""What a handler can reach: the parts of one running broker.

`BrokerServer` fills the context in start-up order. Handlers run only after request processing is enabled, when every
field is set; parts that are built by other packages are typed by what handlers need of them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from odradek.broker.cluster.features import Features
from odradek.broker.fetching.conversion_queue import ConversionQueue, RunConversion, run_at_once
from odradek.broker.replication.action_queue import ActionQueue
from odradek.broker.requests.start_gate import StartGate
from odradek.timer.worker import Workers

if TYPE_CHECKING:
    from odradek.broker.admin.configs import ConfigAdmin
    from odradek.broker.cluster.metadata_cache import MetadataCache
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.config.share_settings import ShareGroupSettings
    from odradek.broker.config.view import ConfigView
    from odradek.broker.fetching.fetch_contexts import FetchManager
    from odradek.broker.groups.coordinator import GroupCoordinator
    from odradek.broker.metrics import MetricsRegistry
    from odradek.broker.quotas.quotas import Quotas
    from odradek.broker.replication.become_leader_or_follower import RoleChanges
    from odradek.broker.replication.replica_manager import ReplicaManager
    from odradek.broker.security.acl_authorizer import AclAuthorizer
    from odradek.broker.security.authorization import Authorizer
    from odradek.broker.security.peers import PeerSecurity
    from odradek.broker.security.tokens.manager import TokenManager
    from odradek.broker.share.dead_letters import DeadLetterQueue
    from odradek.broker.share.persister import Persister
    from odradek.broker.share.share_partitions import SharePartitions
    from odradek.broker.share.state.coordinator import ShareCoordinator
    from odradek.broker.telemetry.telemetry import ClientTelemetry
    from odradek.broker.topics.auto_topic_creation import AutoTopicCreation
    from odradek.broker.topics.topic_admin import TopicAdmin
    from odradek.broker.transactions.coordinator import TransactionCoordinator
    from odradek.broker.transactions.partition_adder import PartitionAdder
    from odradek.broker.transactions.producer_ids import ProducerIdManager
    from odradek.broker.transactions.verifier import TransactionVerifier
    from odradek.controller.controller import Controller
    from odradek.controller.zk.admin import AdminZkClient
    from odradek.controller.zk.client import ZkClient
    from odradek.log.topic_partition import TopicPartition
    from odradek.timer.chance import Chance
    from odradek.timer.clock import Clock
    from odradek.timer.news import News


class CoordinatorHooks(Protocol):
    """A coordinator whose state lives in the partitions of an internal topic."""

    def on_election(self, partition: int, leader_epoch: int) -> None:
        """This broker leads the partition from now on. Must not block: the replica state change lock is held."""
        ...

    def on_resignation(self, partition: int, leader_epoch: int | None) -> None:
        """This broker does not lead the partition any more; `None` means whatever the epoch. Must not block."""
        ...


class BrokerContext:
    """The collaborators of one broker. One instance lives as long as its `BrokerServer`."""

    config: KafkaConfig
    clock: Clock
    client_faults: News
    """What is wrong with clients, which ask again and again: for the log."""
    chance: Chance
    metrics: MetricsRegistry
    metadata_cache: MetadataCache
    replica_manager: ReplicaManager
    role_changes: RoleChanges
    fetch_manager: FetchManager
    fetch_max_bytes: int
    authorizer: Authorizer
    acls: AclAuthorizer | None
    quotas: Quotas
    peer_security: PeerSecurity
    zk: ZkClient
    zk_admin: AdminZkClient
    topic_admin: TopicAdmin
    auto_topic_creation: AutoTopicCreation
    config_admin: ConfigAdmin
    config_view: ConfigView
    producer_ids: ProducerIdManager
    controller: Controller
    group_coordinator: GroupCoordinator
    share_partitions: Callable[[], SharePartitions]
    dead_letters: DeadLetterQueue
    share_coordinator: ShareCoordinator
    share_settings: ShareGroupSettings
    share_persister: Persister
    tokens: TokenManager | None
    telemetry: ClientTelemetry | None
    txn_coordinator: TransactionCoordinator
    transaction_verifier: TransactionVerifier
    partition_adder: PartitionAdder
    cluster_id: str
    broker_id: int

    def __init__(self) -> None:
        self.served_versions: dict[int, tuple[int, int]] = {}
        """By API key: the lowest and the highest version that this broker serves."""
        self.action_queue = ActionQueue()
        self.start_gate = StartGate()
        self.workers = Workers(after_step=self.action_queue.run)
        """Every thread of this broker that serves no connection; `BrokerServer` makes them visible in its metrics."""
        self.broker_epoch = -1
        self.features = Features()
        self.feature_listeners: list[Callable[[], None]] = []
        """Called after `features` was read again."""
        self.run_conversion: RunConversion = run_at_once
        """Where records are converted for old consumers."""
        self.up_conversions: ConversionQueue | None = None
        """Where those of old producers are; None if their appends do it."""
        self.coordinator_hooks: dict[str, CoordinatorHooks] = {}
        """By the name of the internal topic."""
        self.partition_deletion_listeners: list[Callable[[list[TopicPartition]], None]] = []
        """Told of partitions that were deleted from the metadata."""
        self.internal_topic_listeners: list[Callable[[str, bytes, bool], None]] = []
        """Called with the name and id of each internal topic in a controller's request, and whether they may wait."""
        self.before_metadata_update: Callable[[int, int], None] = lambda controller_epoch, broker_epoch: None
        """Called with the epochs of each UpdateMetadata request that is about to be applied."""

    @property
    def is_controller(self) -> bool:
        """Whether this broker is the active controller."""
        return self.controller is not None and self.controller.is_active

    def has_kafka4(self) -> bool:
        """Whether the `kafka4` feature is enabled now; for parts that are handed a function."""
        return self.features.has_kafka4

    def topic_purgatory_check(self, topics: set[str]) -> None:
        self.topic_admin.check_waiting(topics)
