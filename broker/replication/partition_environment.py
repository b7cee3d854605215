"""What a partition needs of its broker, as protocols: `ReplicaManager` provides it, tests provide parts of it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from odradek.broker.replication.isr.state import LeaderAndIsr
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.replica.remote_tier import RemoteTier
from odradek.log.management.manager import LogManager
from odradek.log.partition.leader_appends import Run
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.reporting.metrics import Meter
from odradek.timer.clock import Clock

AlterPartitionCallback = Callable[[LeaderAndIsr | ErrorCode], None]


class AlterPartitionSender(Protocol):
    """Proposes ISR changes to the controller."""

    def submit(
        self,
        topic_partition: TopicPartition,
        topic_id: bytes,
        proposal: LeaderAndIsr,
        callback: AlterPartitionCallback,
    ) -> None: ...


class SyncRequester(Protocol):
    def request(self, partition: Any, log: PartitionLog, run: Run | None) -> None:
        """Have the log synced, call the partition's `end_sync`, and wake what waits for it."""


class IsrMeters(Protocol):
    expands: Meter
    shrinks: Meter
    failed: Meter


class PartitionEnvironment(Protocol):
    """What a partition needs of its broker. `ReplicaManager` provides it."""

    broker_id: int
    clock: Clock
    lag_time_max_ms: int
    alter_partition: AlterPartitionSender
    delayed: DelayedOperations
    log_manager: LogManager
    isr_meters: IsrMeters
    syncs: SyncRequester
    remote_tier: RemoteTier | None
    compare_with_store: Callable[[], None] | None
    """Has the logs of new leaders compared with the remote store soon. None on a broker without one."""
    report: Callable[[Any], None]
    """Has the controller told of a partition's doubt or dispute."""

    def is_alive(self, broker_id: int) -> bool: ...

    def may_join_isr(self, partition: Any, follower: int) -> bool: ...

    def create_log(self, tp: TopicPartition, topic_id: bytes, *, is_new: bool, is_future: bool) -> PartitionLog: ...

    def log_topic_id(self, tp: TopicPartition) -> bytes | None: ...
