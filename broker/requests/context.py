"""What a handler can reach: the parts of one running broker.

`BrokerServer` sets the foundations, and then the functions of `assembly` set the parts of each subsystem, in start-up
order. Handlers run only after request processing is enabled, when every field is set.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any, Protocol

from odradek.broker.cluster.features import Features
from odradek.broker.replication.leader.isolation import Isolation
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.broker.requests.conversion_queue import ConversionQueue, RunConversion, run_at_once
from odradek.broker.requests.hold_limits import Holds
from odradek.broker.requests.parking import Parking
from odradek.broker.requests.read_ahead import ReadAhead
from odradek.broker.security.revocations import Revocations
from odradek.controller.feature_levels import TIERED_STORAGE
from odradek.network.client.peer_check import PeerCheck
from odradek.timer.worker import Workers

if TYPE_CHECKING:
    from odradek.broker.admin.auto_topic_creation import AutoTopicCreation
    from odradek.broker.admin.configs import ConfigAdmin
    from odradek.broker.admin.origins import OriginAdmin
    from odradek.broker.admin.topics import TopicAdmin
    from odradek.broker.cluster.loopback_hint import LoopbackHint
    from odradek.broker.cluster.metadata_cache import MetadataCache
    from odradek.broker.config.dynamic.view import ConfigView
    from odradek.broker.config.kafka_config import KafkaConfig
    from odradek.broker.config.share_settings import ShareGroupSettings
    from odradek.broker.coordinators.groups.coordinator import GroupCoordinator
    from odradek.broker.coordinators.share.coordinator import ShareCoordinator
    from odradek.broker.coordinators.share.persister import Persister
    from odradek.broker.coordinators.transactions.coordinator import TransactionCoordinator
    from odradek.broker.coordinators.transactions.partition_adder import PartitionAdder
    from odradek.broker.coordinators.transactions.producer_ids import ProducerIdManager
    from odradek.broker.coordinators.transactions.verifier import TransactionVerifier
    from odradek.broker.monitoring.metrics import MetricsRegistry
    from odradek.broker.monitoring.telemetry.receiver import ClientTelemetry
    from odradek.broker.quotas.manager import Quotas
    from odradek.broker.replication.become_leader_or_follower import RoleChanges
    from odradek.broker.replication.replica_manager import ReplicaManager
    from odradek.broker.requests.caches.decisions import Decisions
    from odradek.broker.requests.caches.routes import Routes
    from odradek.broker.requests.fetch_session_cache import Bounds
    from odradek.broker.security.acl.authorizer import AclAuthorizer
    from odradek.broker.security.authorization import Authorizer
    from odradek.broker.security.delegation_tokens import TokenManager
    from odradek.broker.security.peers import PeerSecurity
    from odradek.broker.share_partitions.dead_letters.letters import DeadLetterQueue
    from odradek.broker.share_partitions.manager import SharePartitions
    from odradek.broker.tiering.shared import Tiering
    from odradek.controller.controller import Controller
    from odradek.controller.topics.admin import AdminZkClient
    from odradek.controller.zk.client import ZkClient
    from odradek.log.topic_partition import TopicPartition
    from odradek.network.protocol.machine_tags import Machine
    from odradek.network.server.connections.traffic import Traffic
    from odradek.platform.chance import Chance
    from odradek.reporting.audit import AuditLog
    from odradek.timer.clock import Clock
    from odradek.timer.news import News


class CoordinatorHooks(Protocol):
    """A coordinator whose state lives in the partitions of an internal topic."""

    def on_election(self, partition: int, leader_epoch: int) -> None:
        """Note that this broker leads the partition from now on.

        Must not block: the replica state change lock is held.
        """
        ...

    def on_resignation(self, partition: int, leader_epoch: int | None) -> None:
        """Note that this broker no longer leads the partition; `None` means whatever the epoch. Must not block."""
        ...


class BrokerContext:
    """The collaborators of one broker. One instance lives as long as its `BrokerServer`."""

    config: KafkaConfig
    clock: Clock
    client_faults: News
    """What is wrong with clients, which ask again and again: for the log."""
    audit: AuditLog
    traffic: Traffic
    loopback_hint: LoopbackHint
    chance: Chance
    metrics: MetricsRegistry
    metadata_cache: MetadataCache
    quotas: Quotas
    peer_security: PeerSecurity
    zk: ZkClient
    zk_admin: AdminZkClient
    controller: Controller
    tokens: TokenManager | None
    telemetry: ClientTelemetry | None
    cluster_id: str
    broker_id: int

    replica_manager: ReplicaManager
    role_changes: RoleChanges
    fetch_bounds: Bounds
    fetch_max_bytes: int
    upgrades_acks: bool
    topic_admin: TopicAdmin
    auto_topic_creation: AutoTopicCreation
    config_admin: ConfigAdmin
    config_view: ConfigView
    origin_admin: OriginAdmin
    share_settings: ShareGroupSettings
    producer_ids: ProducerIdManager
    share_partitions: Callable[[], SharePartitions]
    share_coordinator: ShareCoordinator
    share_persister: Persister
    dead_letters: DeadLetterQueue
    group_coordinator: GroupCoordinator
    txn_coordinator: TransactionCoordinator
    transaction_verifier: TransactionVerifier
    partition_adder: PartitionAdder
    authorizer: Authorizer
    acls: AclAuthorizer | None

    def __init__(self) -> None:
        self.served_versions: dict[int, tuple[int, int]] = {}
        """By API key: the lowest and the highest version that this broker serves."""
        self.action_queue = ActionQueue()
        self.parking = Parking()
        self.holds = Holds(self.parking)
        self.awaits_metadata = False
        """It has just started, and knows too little of the other brokers to speak of them."""
        self.isolation = Isolation()
        self.read_ahead = ReadAhead(1, self.isolation.awaits_roles, lambda: self.replica_manager.disks.has_several)
        self.routes: Routes | None = None
        """The handler of Produce keeps them. Lock-free: replaced as a whole."""
        self.last_commits: Decisions | None = None
        """The handler of OffsetCommit keeps them. Lock-free: replaced as a whole."""
        self.stall_gate: Callable[[Any], bool] | None = None
        """Set only while a log directory keeps requests away. It gets each call, and says whether it has taken it."""
        self.workers = Workers(after_step=self.action_queue.run)
        """Every thread of this broker that serves no connection; `BrokerServer` makes them visible in its metrics."""
        self.broker_epoch = -1
        self.machine: Machine | None = None
        """None unless the supervisor of `odradek server --processes` runs this broker."""
        self.tiering: Tiering | None = None
        """None without `remote.log.storage.system.enable`."""
        self.revocations = Revocations()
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
        self.apply_group_configs: Callable[[str], None] = lambda group_id: None
        """Applies the stored configs of a group without waiting for their notification. It waits for ZooKeeper."""

    @cached_property
    def peer_check(self) -> PeerCheck:
        """The check of this broker's connections to other brokers."""
        return PeerCheck(self.cluster_id, self.clock)

    @property
    def is_controller(self) -> bool:
        """Whether this broker is the active controller."""
        return self.controller is not None and self.controller.is_active

    def has_kafka4(self) -> bool:
        """Whether the `kafka4` feature is enabled now; for parts that are handed a function."""
        return self.features.has_kafka4

    def has_tiering(self) -> bool:
        """Whether the `tiered-storage` feature is enabled now; for parts that are handed a function."""
        return TIERED_STORAGE in self.features.levels

    def topic_purgatory_check(self, topics: set[str]) -> None:
        self.topic_admin.check_waiting(topics)
