"""`__share_group_state` as the share coordinator uses it.

Unlike `CoordinatorLog`, it separates the append from the wait for the replicas: the coordinator appends under a lock,
to keep memory in log order, and answers without one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Protocol

from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS, Batch
from odradek.broker.coordinators.internal_topic import read_batches
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.leader_appender import Place, Waits
from odradek.broker.replication.results import AppendResult, Write
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.replication.replica_manager import ReplicaManager
    from odradek.log.partition.partition_log import PartitionLog


class StateLog(Protocol):
    """One partition of the topic."""

    def append(self, batch: bytes | bytearray) -> int:
        """Append to the leader's log and return the batch's first offset. Raises ApiError."""

    def await_replication(self, offset: int, timeout_ms: int, on_done: Callable[[ErrorCode], None]) -> None:
        """Call back, possibly at once, when the high watermark has passed the offset or the wait has failed."""

    def read(self, buffer_bytes: int) -> Iterable[Batch]:
        """All batches up to the log end offset. Raises ApiError unless this broker is the leader."""

    def end_offset(self) -> int | None:
        """The log end offset; None unless this broker is the leader."""

    def delete_before(self, offset: int) -> None:
        """Advance the log start offset. Raises ApiError."""


class ReplicatedStateLog:
    """A `StateLog` in the replica manager. Thread-safe."""

    def __init__(self, replica_manager: ReplicaManager, partition: int) -> None:
        self._partitions = replica_manager.partitions
        self._appender = replica_manager.appender
        self._tp = TopicPartition(SHARE_TOPIC, partition)

    def append(self, batch: bytes | bytearray) -> int:
        place, write = Place(self._tp, self._partitions), Write(ALL_REPLICAS, 0)
        write.batches[place] = place.check(batch, AppendOrigin.COORDINATOR)
        self._appender.append((write,), AppendOrigin.COORDINATOR)
        if write.has_failed:
            raise ApiError(write.result(place).error)
        return write.result(place).base_offset

    def await_replication(self, offset: int, timeout_ms: int, on_done: Callable[[ErrorCode], None]) -> None:
        log = self._leader_log()
        if log is not None and log.high_watermark > offset:
            on_done(ErrorCode.NONE)
            return
        # An answer may rest on a record that another request has written, or that was loaded.
        place, write = Place(self._tp, self._partitions), Write(ALL_REPLICAS, timeout_ms)
        write.set_result(place, AppendResult(ErrorCode.NONE, offset))
        write.waiting = 1
        waits: Waits = {(place, ALL_REPLICAS, timeout_ms): [(offset, write)]}
        self._appender.await_replicas((write,), waits, lambda _: on_done(write.result(place).error))

    def read(self, buffer_bytes: int) -> Iterable[Batch]:
        log = self._leader_log()
        if log is None:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return read_batches(log, buffer_bytes)

    def end_offset(self) -> int | None:
        log = self._leader_log()
        return None if log is None else log.log_end_offset

    def delete_before(self, offset: int) -> None:
        partition_reads.delete_records(self._partitions.get_or_raise(self._tp), offset)

    def _leader_log(self) -> PartitionLog | None:
        partition = self._partitions.get(self._tp)
        return None if partition is None else partition.leader_log()
