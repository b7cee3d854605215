"""What the replica manager takes and gives: plain data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.log.partition.local.fetch_data import FetchIsolation
    from odradek.log.producers.entry import VerificationGuard
    from odradek.log.records.checked import CheckedBatch

CONSUMER_REPLICA_ID = -1
DEBUGGING_REPLICA_ID = -2
FUTURE_REPLICA_ID = -3


Row = tuple[int, ErrorCode, int, int, int, Sequence[Any], str | None, None]
"""An `AppendResult` as a Produce response takes it: after the partition's index, and with no current leader."""


class AppendResult(NamedTuple):
    """The outcome of one batch, in the order of a Produce response. Offsets are -1 when nothing was appended."""

    error: ErrorCode
    base_offset: int = -1
    log_append_time_ms: int = -1
    log_start_offset: int = -1
    record_errors: Sequence[Any] = ()
    error_message: str | None = None


class Target(Protocol):
    """Where a batch goes. Batches with equal targets share a write to the log."""

    @property
    def tp(self) -> TopicPartition: ...

    @property
    def partition(self) -> Any:
        """The `Partition` that the batch was checked for, or None. A topic of the same name may have replaced it."""


class Write:
    """The batches of one sender, one for each partition: a Produce request, a coordinator's records, or a marker.

    `guards` prove that transactional batches were verified with their coordinator (KIP-890), and a marker has the
    `transaction_version` of its coordinator. `rows` has the results, as plain tuples because a named one takes
    five times as long to make. `waiting` counts the partitions whose results are not final yet.
    """

    __slots__ = (
        "acks",
        "batches",
        "guards",
        "has_failed",
        "rows",
        "sender",
        "timeout_ms",
        "transaction_version",
        "waiting",
    )

    def __init__(self, acks: int, timeout_ms: int, sender: Any = None) -> None:
        """`sender` is for whoever gets the write back."""
        self.acks = acks
        self.timeout_ms = timeout_ms
        self.sender = sender
        self.batches: dict[Any, CheckedBatch] = {}
        self.rows: dict[Any, Row] = {}
        self.guards: dict[Any, VerificationGuard] | None = None
        self.has_failed = False
        self.waiting = self.transaction_version = 0

    def fail(self, target: Target, result: AppendResult) -> None:
        """Keep a partition's batch from its log."""
        self.batches.pop(target, None)
        self.set_result(target, result)

    def result(self, target: Target) -> AppendResult:
        return AppendResult(*self.rows[target][1:-1])

    def set_result(self, target: Target, result: AppendResult) -> None:
        self.rows[target] = (target.tp.partition, *result, None)
        if result.error:
            self.has_failed = True


class ClientMetadata(NamedTuple):
    """Who a consumer's fetch comes from; what a replica selector may look at."""

    rack: str
    client_id: str
    host: str
    principal: str
    listener_name: str


class FetchParams:
    """What holds for a whole fetch."""

    __slots__ = (
        "client",
        "copy_bytes",
        "hard_max_bytes",
        "isolation",
        "max_bytes",
        "max_wait_ms",
        "min_bytes",
        "only_leader",
        "only_leader_without_epoch",
        "reader",
        "replica_epoch",
        "replica_id",
        "version",
    )

    def __init__(
        self,
        version: int,
        replica_id: int,
        replica_epoch: int,
        max_wait_ms: int,
        min_bytes: int,
        max_bytes: int,
        isolation: FetchIsolation,
        client: ClientMetadata | None = None,
    ) -> None:
        self.version = version
        self.replica_id = replica_id
        self.replica_epoch = replica_epoch
        self.max_wait_ms = max_wait_ms
        self.min_bytes = min_bytes
        self.max_bytes = max_bytes
        self.isolation = isolation
        self.client = client
        # A consumer old enough not to know of followers must be served by the leader; so must followers.
        self.only_leader = replica_id >= 0 or (replica_id != FUTURE_REPLICA_ID and client is None)
        self.only_leader_without_epoch = False
        """The same, for those partitions of which the fetch names no leader epoch."""
        self.hard_max_bytes = version <= 2
        self.reader = isolation * 2 + self.only_leader
        """Equal for fetches that may see the same."""
        self.copy_bytes = 0
        """The results may have this many of their records as bytes, instead of ranges."""


class FetchPartitionData(NamedTuple):
    """What a fetch asks of one partition: in a session on either side, and of the log.

    Epochs are -1 when the request did not give them.
    """

    topic_id: bytes
    fetch_offset: int
    log_start_offset: int
    max_bytes: int
    current_leader_epoch: int
    last_fetched_epoch: int = -1


class EpochEndOffset(NamedTuple):
    """A leader epoch and the offset after its last record; both -1 when undefined."""

    epoch: int
    end_offset: int


class LogReadResult:
    """Outcome of reading one partition. `records` is a file range that whoever sends it must release, or `None`."""

    __slots__ = (
        "aborted_transactions",
        "basis",
        "diverging_epoch",
        "error",
        "fetch_offset_metadata",
        "high_watermark",
        "last_stable_offset",
        "log_start_offset",
        "preferred_read_replica",
        "records",
        "size",
    )

    def __init__(
        self,
        error: ErrorCode = ErrorCode.NONE,
        records: Any = None,
        fetch_offset_metadata: LogOffsetMetadata | None = None,
        high_watermark: int = -1,
        last_stable_offset: int = -1,
        log_start_offset: int = -1,
        aborted_transactions: Sequence[Any] | None = None,
        diverging_epoch: EpochEndOffset | None = None,
        preferred_read_replica: int = -1,
    ) -> None:
        self.error = error
        self.records = records
        self.size: int = 0 if records is None else records.size
        self.fetch_offset_metadata = fetch_offset_metadata
        self.high_watermark = high_watermark
        self.last_stable_offset = last_stable_offset
        self.log_start_offset = log_start_offset
        self.aborted_transactions = aborted_transactions
        self.diverging_epoch = diverging_epoch
        self.preferred_read_replica = preferred_read_replica
        self.basis: Any = None
        """The `Partition`, if the read found the reader at its end. The result then holds until that has a change."""

    @property
    def is_nothing(self) -> bool:
        """No records, and no error, divergence or other replica to tell of."""
        return not self.size and not self.error and self.diverging_epoch is None and self.preferred_read_replica < 0

    def release(self) -> None:
        """Give the records back unsent."""
        records = self.records
        if records is not None:
            self.records = None
            self.size = 0
            if type(records) is not bytearray:
                records.release()


class DeleteRecordsResult(NamedTuple):
    error: ErrorCode
    requested_offset: int = -1
    low_watermark: int = -1


FetchEntry = tuple[TopicPartition, FetchPartitionData]
