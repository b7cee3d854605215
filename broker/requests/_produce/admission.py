"""The rules that a Produce request meets before the log: ACLs, known partitions, and valid batches."""

from __future__ import annotations

from collections.abc import Callable, Container
from struct import Struct
from typing import Any, Final

from odradek.broker.replication._append_refusals import refusal_of
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests._produce.wire import Parsed
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce_topics import is_other_topic
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.config import LogConfig
from odradek.log.partition._leader_appends import Append, as_outcome
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records._batch_checks import check_batch
from odradek.log.records._budget import Budget, TooCostlyError
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, LOG_OVERHEAD, TRANSACTIONAL_MASK
from odradek.log.records.validation import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.request import Request

_CLIENT: Final = AppendOrigin.CLIENT
_TOPIC: Final = ResourceType.TOPIC
_ADMIN_CLIENT: Final = "__admin_client"
_ZSTD, _ZSTD_VERSION = 4, 7
_LENGTH_AT: Final = 8
_BATCH_START: Final = Struct(">8xi4xb4xh").unpack_from  # length, magic, attributes
_NO_BATCH: Final = 0, -1, 0
_INT: Final = Struct(">i").unpack_from


class Target:
    """A partition that requests name. `error` fails their batches; `config` is None if it has no log here."""

    __slots__ = ("config", "error", "index", "log_start_offset", "partition", "tp")

    def __init__(
        self, tp: TopicPartition, partition: Partition | None, config: LogConfig | None, error: ErrorCode | None
    ) -> None:
        self.tp = tp
        self.index = tp[1]
        self.partition = partition
        self.config = config
        self.error = error
        self.log_start_offset = -1


class Entry(Append):
    """The batch of one request for one partition. `sender` is its `Produce`."""

    __slots__ = ("target",)

    target: Target


class Produce:
    """One request on its way. `call` is None on the event loop, until a response needs the codec.

    `topics` are (name or id, first bytes, entries) and have every entry; `admitted` are those that go to their logs.
    `failures` are the results of the entries that have failed. `waiting` counts those that wait for the replicas.
    """

    __slots__ = (
        "acks",
        "admitted",
        "call",
        "failures",
        "request",
        "timeout_ms",
        "topics",
        "transactional",
        "transactional_id",
        "waiting",
    )

    def __init__(self, request: Request, call: Call[Any] | None, parsed: Parsed) -> None:
        self.request = request
        self.call = call
        self.transactional_id, self.acks, self.timeout_ms, _ = parsed
        self.topics: list[tuple[str | bytes, bytes | None, list[Entry]]] = []
        self.admitted: list[Entry] = []
        self.transactional: list[Entry] = []
        self.failures: dict[Entry, PartitionAppendResult] = {}
        self.waiting = 0

    def release(self) -> None:
        """Drop the entries. They refer back to this object, and would keep the request's buffer until a collection."""
        self.topics = self.admitted = self.transactional = self.failures = None  # type: ignore[assignment]


class Admission:
    """Admits the requests of one turn, or a single one, against one view of the metadata.

    A log for which `is_costly` holds makes `admit` raise TooCostlyError.
    """

    __slots__ = ("_broker", "_is_costly", "_snapshot", "_topics")

    def __init__(self, broker: BrokerContext, is_costly: Callable[[PartitionLog], bool] | None = None) -> None:
        self._broker = broker
        self._is_costly = is_costly
        self._snapshot = broker.metadata_cache.snapshot
        self._topics: dict[str | bytes, tuple[str | None, dict[int, Target]]] = {}

    def admit(self, request: Request, parsed: Parsed, call: Call[Any] | None = None) -> Produce:
        """Sort the request's batches into those that fail at once and those that go to their logs."""
        produce = Produce(request, call, parsed)
        broker, header, admitted = self._broker, request.header, produce.admitted
        version, acks, is_admin = header.api_version, produce.acks, header.client_id == _ADMIN_CLIENT
        for key, head, batches in parsed[3]:
            name, targets = self._topics.get(key) or self._add_topic(key)
            is_denied = not (
                broker.authorizer.allows_everything or name is None or may_write(broker, request, _TOPIC, name)
            )
            refusal = refusal_of(name, acks, is_admin)
            entries: list[Entry] = []
            produce.topics.append((key, head, entries))
            for index, records in batches.items():
                entry = Entry(records, acks == -1, produce)
                target = entry.target = targets.get(index) or self._add_target(key, index)
                entries.append(entry)
                size = len(records)
                length, magic, attributes = _BATCH_START(records) if size >= HEADER_SIZE else _NO_BATCH
                if attributes & TRANSACTIONAL_MASK and magic == 2:
                    produce.transactional.append(entry)
                if is_denied:
                    produce.failures[entry] = PartitionAppendResult(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
                elif target.error is not None:
                    produce.failures[entry] = PartitionAppendResult(target.error)
                elif (
                    (magic != 2 or length + LOG_OVERHEAD != size or version < _ZSTD_VERSION)
                    and version >= 3
                    and (fault := first_batch_fault(records, size, attributes if magic == 2 else None, version))
                ):
                    produce.failures[entry] = fault
                elif refusal is not None:
                    produce.failures[entry] = broker.replica_manager.appender.refuse(target.tp, refusal, size)
                else:
                    admitted.append(entry)
        return produce

    def _add_topic(self, key: str | bytes) -> tuple[str | None, dict[int, Target]]:
        """The name, None for an unknown id, and a place for the topic's targets."""
        topic = self._topics[key] = key if isinstance(key, str) else self._snapshot.topic_names.get(key), {}
        return topic

    def _add_target(self, key: str | bytes, index: int) -> Target:
        name, targets = self._topics[key]
        partition = self._broker.replica_manager.partitions.get((name, index))  # type: ignore[arg-type]  # an equal key
        log = None if partition is None else partition.log
        error = None
        known: Container[int] = self._snapshot.topics.get(name or "", ())
        if name is None or (isinstance(key, bytes) and is_other_topic(log, key)):
            error = ErrorCode.UNKNOWN_TOPIC_ID
        elif index not in known:
            error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if partition is None or log is None:
            target = Target(TopicPartition(name or "", index), None, None, error)
        else:
            if self._is_costly is not None and self._is_costly(log):
                raise TooCostlyError
            target = Target(partition.topic_partition, partition, log.local.config, error)
        targets[index] = target
        return target


def may_write(broker: BrokerContext, request: Request, resource: ResourceType, name: str) -> bool:
    request.connection.api_key = request.header.api_key
    return broker.authorizer.authorize(request.connection, Operation.WRITE, resource, name)


def first_batch_fault(records: Any, size: int, attributes: int | None, version: int) -> PartitionAppendResult | None:
    """What version 3 and later refuse before the log is asked; as in Kafka the answer has a code without a text.

    That is anything but exactly one batch of the current format, and zstd before version 7. `attributes` are those of
    the first batch, None if it is no whole header of the current format.
    """
    if attributes is None:
        return PartitionAppendResult(ErrorCode.INVALID_RECORD)
    length = _INT(records, _LENGTH_AT)[0]
    if 0 <= length + LOG_OVERHEAD < size:
        return PartitionAppendResult(ErrorCode.INVALID_RECORD)
    if attributes & CODEC_MASK == _ZSTD and version < _ZSTD_VERSION:
        return PartitionAppendResult(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
    return None


def check_batches(produce: Produce, budget: Budget) -> list[Entry]:
    """Check the admitted batches that are not checked yet. Returns those that exceed the budget."""
    costly = []
    time_ns = memory = 0
    for entry in produce.admitted:
        checked = entry.checked
        if checked is None:
            if entry.outcome is not None:
                continue
            try:
                config = entry.target.config
                if config is None:  # the append replaces this with the partition's own error
                    raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
                checked = entry.checked = check_batch(entry.records, _CLIENT, config, budget)
            except TooCostlyError:
                costly.append(entry)
                continue
            except Exception as error:
                entry.outcome = as_outcome(error)
                continue
        if checked.memory_bytes:
            memory += checked.memory_bytes
            if checked.rebuilt is not None:
                time_ns += checked.rebuilt[1].time_ns
    if memory:
        produce.request.conversion = time_ns, memory
    return costly
