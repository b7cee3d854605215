"""The rules that a Produce request meets before the log: ACLs, known partitions, and valid batches."""

from __future__ import annotations

from collections.abc import Mapping
from struct import Struct
from typing import Any, Final, NamedTuple

from odradek.broker.replication.leader_appender import refusal_of
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.overtaking import OVERTAKING, note_refusal, overtakes
from odradek.broker.requests.produce.routes import Route, Routes
from odradek.broker.requests.produce.wire import Parsed
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.partition.leader_appends import Run
from odradek.log.producers.entry import VerificationGuard
from odradek.log.records.append_types import AppendOrigin, CheckedBatch, refused
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.records.budget import Budget, TooCostlyError
from odradek.log.records.scan.summary import scan
from odradek.log.records.traits import EVERYTHING, FIRST_CODEC, MISFRAMED, REBUILT, TRANSACTIONAL
from odradek.log.records.validation.batch_checks import HEADER_FAULTS, apply_rules, check_batch
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.requests.request import Request

_CLIENT: Final = AppendOrigin.CLIENT
_TOPIC: Final = ResourceType.TOPIC
_DENIED: Final = ErrorCode.TOPIC_AUTHORIZATION_FAILED
_ADMIN_CLIENT: Final = "__admin_client"
_ONE_BATCH_VERSION: Final = 3
_ZSTD, _ZSTD_VERSION = 4, 7
_IS_ZSTD: Final = FIRST_CODEC << _ZSTD
_LENGTH_AT: Final = 8
_MAGIC_AND_ATTRIBUTES: Final = Struct(">16xb4xh").unpack_from
_INT: Final = Struct(">i").unpack_from
_NO_ROUTES: Final[Mapping[int, Route]] = {}

_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


class Topic(NamedTuple):
    key: str | bytes
    """Its name or id."""
    name: str | None
    head: bytes | None
    """Its first bytes in a response; None if the codec has read the request."""
    batches: dict[Route, CheckedBatch]
    """Those that go to their logs. While the request waits, only the keys remain."""
    sent: dict[int, Any]
    """The records by partition; while the request waits, their sizes."""


class Produce:
    """One request, and the sender of its batches. `call` is None on the event loop, until the codec is needed.

    Aside from `topics` are the results of partitions that have failed, the transactional batches as they were sent, and
    the partitions whose check has exceeded the budget. `runs` has the outcomes once the batches are appended, and
    `waiting` counts those that wait for the replicas.
    """

    __slots__ = (
        "acks",
        "call",
        "costly",
        "failures",
        "guards",
        "request",
        "runs",
        "timeout_ms",
        "topics",
        "transactional",
        "transactional_id",
        "waiting",
    )

    transactional_id: str | None
    acks: int
    timeout_ms: int
    runs: dict[Route, Run]

    def __init__(self, request: Request, call: Call[Any] | None) -> None:
        self.request = request
        self.call = call
        self.topics: list[Topic] = []
        self.failures: dict[Route, PartitionAppendResult] = {}
        self.transactional: dict[Route, Any] = {}
        self.costly: dict[Route, Any] = {}
        self.guards: dict[Route, VerificationGuard] | None = None
        self.waiting = 0

    def fail(self, route: Route, result: PartitionAppendResult) -> None:
        """Keep a partition's batch from its log."""
        self.failures[route] = result
        for topic in self.topics:
            topic.batches.pop(route, None)

    def note_failures(self) -> None:
        """Let the connection remember the failed batches. Those that have waited for replicas were appended."""
        failed: dict[Any, Route] = {route.tp: route for route in self.failures}
        for key, name, _, _, sent in self.topics:
            for index, records in sent.items():
                if (route := failed.get((name or "", index))) is not None and not isinstance(records, int):
                    note_refusal(self.request.connection, name or key, index, records, route.log)

    def release(self) -> None:
        """Drop the request's buffer. The runs refer to this object, and other requests may still wait on them."""
        self.request = self.call = self.topics = self.transactional = self.runs = None  # type: ignore[assignment]


def admit(
    broker: BrokerContext,
    routes: Routes,
    request: Request,
    parsed: Parsed,
    budget: Budget,
    call: Call[Any] | None = None,
) -> Produce:
    """Check the request's batches, and sort them into those that fail at once and those that go to their logs.

    Raises what `routes` raises.
    """
    produce, header, memory = Produce(request, call), request.header, 0
    produce.transactional_id, produce.acks, produce.timeout_ms, topics = parsed
    faults = HEADER_FAULTS | _IS_ZSTD if _ONE_BATCH_VERSION <= header.api_version < _ZSTD_VERSION else HEADER_FAULTS
    for key, head, sent in topics:
        name, known = routes.topics.get(key) or (routes.name_of(key), _NO_ROUTES)
        if broker.authorizer.allows_everything or name is None or may_write(broker, request, _TOPIC, name):
            refusal = refusal_of(name, produce.acks, header.client_id == _ADMIN_CLIENT)
        else:
            refusal = _DENIED
        stop = faults if refusal is None else EVERYTHING
        watched = stop | TRANSACTIONAL
        batches: dict[Route, CheckedBatch] = {}
        produce.topics.append(_new(Topic, (key, name, head, batches, sent)))
        for index, records in sent.items():
            route = known.get(index) or routes.find(key, index)
            try:
                batch = scan(records, route.max_bytes, stop, budget)
                if batch.traits & (watched | route.concerns):
                    if batch.traits & TRANSACTIONAL:
                        produce.transactional[route] = records
                    if batch.traits & (stop | route.concerns):
                        if _fails_before_the_log(broker, produce, route, batch, refusal):
                            continue
                        batch = _with_rules(produce, route, batch, budget)
            except Exception as error:
                batch = _refused(produce, route, records, error, budget)
            batches[route] = batch
            memory += batch.memory_bytes
    if memory:
        time_ns, _ = request.conversion or (0, 0)  # of the rebuilt batches, whose memory is in the sum
        request.conversion = time_ns, memory
    if request.connection.refused_batches:
        _refuse_overtakers(produce)
    return produce


def _refuse_overtakers(produce: Produce) -> None:
    for key, _, _, batches, sent in produce.topics:
        for route in batches:
            log, records = route.log, sent[route.index]
            if log is not None and overtakes(produce.request.connection, key, records, log):
                batches[route] = refused(records, ApiError(OVERTAKING))
                produce.costly.pop(route, None)


def may_write(broker: BrokerContext, request: Request, resource: ResourceType, name: str) -> bool:
    request.connection.api_key = request.header.api_key
    return broker.authorizer.authorize(request.connection, Operation.WRITE, resource, name)


def _fails_before_the_log(
    broker: BrokerContext, produce: Produce, route: Route, batch: CheckedBatch, refusal: ErrorCode | None
) -> bool:
    """Note the batch's failure, if it has one. `refusal` is that of its topic."""
    records, traits, version = batch.data, batch.traits, produce.request.header.api_version
    if refusal is _DENIED:
        failure = PartitionAppendResult(_DENIED)
    elif route.error is not None:
        failure = PartitionAppendResult(route.error)
    elif traits & (MISFRAMED | _IS_ZSTD) and version >= _ONE_BATCH_VERSION and (fault := _fault_of(records, version)):
        failure = fault
    elif refusal is not None:
        failure = broker.replica_manager.appender.refuse(route.tp, refusal, len(records))
    else:
        return False
    produce.failures[route] = failure
    return True


def _fault_of(records: Any, version: int) -> PartitionAppendResult | None:
    magic, attributes = _MAGIC_AND_ATTRIBUTES(records) if len(records) >= HEADER_SIZE else (-1, 0)
    return first_batch_fault(records, len(records), attributes if magic == 2 else None, version)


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


def _with_rules(produce: Produce, route: Route, batch: CheckedBatch, budget: Budget) -> CheckedBatch:
    """A scanned batch after the rules of its topic. Raises what `check_batch` raises."""
    if route.config is None:  # the append replaces this with the partition's own error
        return refused(batch.data, ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER))
    if batch.traits & route.concerns:
        batch = apply_rules(batch, _CLIENT, route.config, budget)
        if batch.traits & REBUILT:
            produce.request.converted(batch.conversion)
    return batch


def _refused(produce: Produce, route: Route, records: Any, error: Exception, budget: Budget) -> CheckedBatch:
    if scan(records, 0, EVERYTHING, budget).traits & TRANSACTIONAL:
        produce.transactional[route] = records
    if isinstance(error, TooCostlyError):
        produce.costly[route] = records
    return refused(records, error)


def check_costly(produce: Produce, converted: Mapping[Any, Any], budget: Budget) -> None:
    """Check the batches that have exceeded an earlier budget. `converted` has their records by topic partition."""
    costly, produce.costly = produce.costly, {}
    for topic in produce.topics:
        batches = topic.batches
        for route in costly.keys() & batches.keys():
            assert route.config is not None, "without a log nothing is checked"
            try:
                batches[route] = check_batch(converted[route.tp], _CLIENT, route.config, budget)
                produce.request.converted(batches[route].conversion)
            except Exception as error:
                batches[route] = refused(costly[route], error)
