"""An internal topic through the replica manager: appending, with the verification of transactions, and reading."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from odradek.broker.coordinators.batch_verification import Ask, Errors, Question
from odradek.broker.coordinators.coordinator_log import Batch, VerifiedAppend
from odradek.broker.coordinators.coordinator_log import Write as BatchAndCallback
from odradek.broker.coordinators.stored_records import StoredBatches
from odradek.broker.replication.leader_appender import Place
from odradek.broker.replication.results import Write
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.producers.entry import VerificationGuard
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import RecordBatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.broker.replication.replica_manager import ReplicaManager

_DEFAULT_MAX_BATCH_BYTES = 1_048_588
_COORDINATOR = AppendOrigin.COORDINATOR
_NONE = ErrorCode.NONE
_new = tuple.__new__  # a third of the time of a named tuple's constructor


class InternalTopic:
    """The `CoordinatorLog` of an internal topic in the replica manager.

    Thread-safe. What an append puts off (checks of purgatories) is run by whoever holds no lock any more: the
    dispatcher after a handler, a worker after a step.
    """

    def __init__(self, name: str, replica_manager: ReplicaManager, ask: Ask) -> None:
        """Create the log of the topic `name`. `ask` asks the coordinators of transactional batches."""
        self.name = name
        self._replica_manager = replica_manager
        self._ask = ask

    def append(
        self,
        partition: int,
        batch: bytes | bytearray,
        required_acks: int,
        timeout_ms: int,
        on_done: Callable[[ErrorCode, int], None],
        transactional_id: str | None = None,
    ) -> None:
        """Append one batch; `on_done` gets the error and the batch's offset, possibly on another thread."""
        if transactional_id is None:
            self.append_group(partition, [(batch, on_done)], required_acks, timeout_ms)
            return
        header = RecordBatch(batch)

        def proceed(error: ErrorCode, append: VerifiedAppend) -> None:
            if error:
                on_done(error, -1)
            else:
                append(batch, required_acks, timeout_ms, on_done)

        self.verify(partition, transactional_id, header.producer_id, header.producer_epoch, proceed)

    def verify(
        self,
        partition: int,
        transactional_id: str,
        producer_id: int,
        producer_epoch: int,
        proceed: Callable[[ErrorCode, VerifiedAppend], None],
    ) -> None:
        """Check that the partition belongs to the transaction (KIP-890); `proceed` may run on another thread."""
        tp, log = TopicPartition(self.name, partition), self._log(partition)
        # The sequence of a coordinator's batch is always 0.
        guard = None if log is None else log.maybe_start_transaction_verification(producer_id, 0, producer_epoch, False)

        def append(
            batch: bytes | bytearray, required_acks: int, timeout_ms: int, on_done: Callable[[ErrorCode, int], None]
        ) -> None:
            self._append(tp, [(batch, on_done)], required_acks, timeout_ms, guard)

        def verdict(errors: Errors) -> None:
            proceed(errors.get(tp, _NONE), append)

        if log is not None and log.producers.has_ended(producer_id, producer_epoch):
            verdict({tp: ErrorCode.INVALID_PRODUCER_EPOCH})
        elif guard is None:
            verdict({})
        else:
            self._ask(Question(transactional_id, producer_id, producer_epoch, [tp], verdict))

    def append_group(
        self, partition: int, writes: Sequence[BatchAndCallback], required_acks: int, timeout_ms: int
    ) -> None:
        """`append` for several non-transactional batches, which share a write and the wait for the replicas."""
        self._append(_new(TopicPartition, (self.name, partition)), writes, required_acks, timeout_ms, None)

    def _append(
        self,
        tp: TopicPartition,
        batches: Sequence[BatchAndCallback],
        acks: int,
        timeout_ms: int,
        guard: VerificationGuard | None,
    ) -> None:
        if not -1 <= acks <= 1:
            for _, on_done in batches:
                on_done(ErrorCode.INVALID_REQUIRED_ACKS, -1)
            return
        appender, writes = self._replica_manager.appender, []
        place = Place(tp, self._replica_manager.partitions)
        for batch, on_done in batches:
            write = Write(acks, timeout_ms, on_done)
            write.batches[place] = place.check(batch, _COORDINATOR)
            writes.append(write)
        if guard is not None:
            writes[0].guards = {place: guard}
        appender.await_replicas(writes, appender.append(writes, _COORDINATOR), _call_back)

    def read(self, partition: int, buffer_bytes: int) -> Iterator[Batch]:
        """All batches of the partition, `buffer_bytes` at a time. Raises LookupError without a local log."""
        log = self._log(partition)
        if log is None:
            raise LookupError(f"{self.name}-{partition} has no local log")
        return read_batches(log, buffer_bytes)

    def is_committed(self, partition: int) -> bool:
        log = self._log(partition)
        return log is None or log.high_watermark >= log.log_end_offset

    def is_local(self, partition: int) -> bool:
        """Whether this broker has the partition's log."""
        return self._replica_manager.partitions.log_of(self.name, partition) is not None

    def max_batch_bytes(self, partition: int) -> int:
        """The topic's `max.message.bytes` (the default's without a local log)."""
        log = self._log(partition)
        return _DEFAULT_MAX_BATCH_BYTES if log is None else int(log.config.max_message_bytes)

    def _log(self, partition: int) -> PartitionLog | None:
        return self._replica_manager.partitions.log_of(self.name, partition)


def _call_back(writes: Sequence[Write]) -> None:
    """Call each write's callback with its result. If any raises, the first exception is raised after all have run."""
    failure = None
    for write in writes:
        try:
            ((_, error, base_offset, _, _, _, _, _),) = write.rows.values()
            write.sender(error, base_offset)
        except Exception as raised:
            failure = failure or raised
    if failure is not None:
        raise failure


def read_batches(log: PartitionLog, chunk_bytes: int) -> Iterator[Batch]:
    """All batches between log start and log end offset, read `chunk_bytes` at a time.

    Raises CorruptRecordError, and EOFError when the log gives nothing before its end: the load is not complete then.
    """
    return StoredBatches(log, chunk_bytes)
