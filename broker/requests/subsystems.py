"""The subsystems of a broker, each as the frozen group of components that one function of `assembly` returns.

`BrokerContext` inherits their fields, so that a handler reaches any component in one attribute access.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from odradek.broker.admin.auto_topic_creation import AutoTopicCreation
    from odradek.broker.admin.configs import ConfigAdmin
    from odradek.broker.admin.topics import TopicAdmin
    from odradek.broker.config.dynamic.view import ConfigView
    from odradek.broker.config.share_settings import ShareGroupSettings
    from odradek.broker.coordinators.groups.coordinator import GroupCoordinator
    from odradek.broker.coordinators.share.coordinator import ShareCoordinator
    from odradek.broker.coordinators.share.persister import Persister
    from odradek.broker.coordinators.transactions.coordinator import TransactionCoordinator
    from odradek.broker.coordinators.transactions.partition_adder import PartitionAdder
    from odradek.broker.coordinators.transactions.producer_ids import ProducerIdManager
    from odradek.broker.coordinators.transactions.verifier import TransactionVerifier
    from odradek.broker.replication.become_leader_or_follower import RoleChanges
    from odradek.broker.replication.replica_manager import ReplicaManager
    from odradek.broker.requests.bounds import Bounds
    from odradek.broker.security.acl.authorizer import AclAuthorizer
    from odradek.broker.security.authorization import Authorizer
    from odradek.broker.share_partitions.dead_letters.letters import DeadLetterQueue
    from odradek.broker.share_partitions.manager import SharePartitions


@dataclass(frozen=True, eq=False, repr=False)
class Storage:
    replica_manager: ReplicaManager
    role_changes: RoleChanges
    fetch_bounds: Bounds
    fetch_max_bytes: int


@dataclass(frozen=True, eq=False, repr=False)
class Administration:
    topic_admin: TopicAdmin
    auto_topic_creation: AutoTopicCreation
    config_admin: ConfigAdmin
    config_view: ConfigView
    share_settings: ShareGroupSettings
    producer_ids: ProducerIdManager


@dataclass(frozen=True, eq=False, repr=False)
class Shares:
    share_partitions: Callable[[], SharePartitions]
    share_coordinator: ShareCoordinator
    share_persister: Persister
    dead_letters: DeadLetterQueue


@dataclass(frozen=True, eq=False, repr=False)
class Coordinators:
    group_coordinator: GroupCoordinator
    txn_coordinator: TransactionCoordinator
    transaction_verifier: TransactionVerifier
    partition_adder: PartitionAdder


@dataclass(frozen=True, eq=False, repr=False)
class Authorization:
    authorizer: Authorizer
    acls: AclAuthorizer | None
