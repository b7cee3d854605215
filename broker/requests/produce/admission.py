"""The rules that a Produce request meets before the log: its acks, ACLs, known partitions, and valid batches."""

from __future__ import annotations

from struct import Struct
from typing import Any, Final

from odradek.broker.replication.leader_appender import refusal_of
from odradek.broker.replication.results import AppendResult
from odradek.broker.requests.caches.routes import Route
from odradek.broker.requests.checks.access import may_write
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Budget
from odradek.broker.requests.produce.copies import admit_copy
from odradek.broker.requests.produce.overtaking import OVERTAKING, overtakes
from odradek.broker.requests.produce.scans import Scans
from odradek.broker.requests.produce.state import TOPIC_IDS_VERSION, Produce, parsed_of
from odradek.broker.security.authorization import ResourceType
from odradek.log.records import budget as checks
from odradek.log.records.append_types import AppendOrigin, conversion_of, refused
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, LOG_OVERHEAD
from odradek.log.records.budget import TooCostlyError
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.scan.produced import scan
from odradek.log.records.traits import EVERYTHING, FIRST_CODEC, MISFRAMED, REBUILT, TRANSACTIONAL
from odradek.log.records.validation.batch_checks import HEADER_FAULTS, apply_rules, check_batch
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.produce import ProduceRequest
from odradek.network.protocol.origin_tags import FILL_ACKS
from odradek.network.server.requests.request import Request

_CLIENT: Final = AppendOrigin.CLIENT
_TOPIC: Final = ResourceType.TOPIC
_DENIED: Final = ErrorCode.TOPIC_AUTHORIZATION_FAILED
_ADMIN_CLIENT: Final = "__admin_client"
_ONE_BATCH_VERSION: Final = 3
_ZSTD, _ZSTD_VERSION = 4, 7
_IS_ZSTD: Final = FIRST_CODEC << _ZSTD
_LENGTH_AT: Final = 8
_MAX_COPIED: Final = 4096
"""The batches of a larger request are views of its frame."""
_MAGIC_AND_ATTRIBUTES: Final = Struct(">16xb4xh").unpack_from
_INT: Final = Struct(">i").unpack_from
_NO_ROUTES: Final[dict[int, Route]] = {}
_DECODE: Final = ProduceRequest.decode_rows


def admit(broker: BrokerContext, scans: Scans, budget: Budget, request: Request) -> Produce:
    """Parse a request and check its batches, each of which fails at once or goes to its log.

    Raises ProtocolError, TooManyEntriesError and TooCostlyError.
    """
    header, memory = request.header, 0
    version = header.api_version
    faults = HEADER_FAULTS | _IS_ZSTD if _ONE_BATCH_VERSION <= version < _ZSTD_VERSION else HEADER_FAULTS
    if request.parsed is not None and (kept := parsed_of(request)):
        row, faults, request.conversion = kept.row, EVERYTHING, None  # `_with_rules` finds its batches
    elif request.size > budget.produce_bytes:
        raise TooCostlyError
    else:
        frame = memoryview(request.frame) if request.size > _MAX_COPIED else request.frame
        row = _DECODE[version](frame, request.body_offset, budget.produce_entries)
    produce = Produce(request, row)
    if produce.acks != -1:
        if produce.acks == 1 and broker.upgrades_acks:
            produce.upgrade_acks()
        elif produce.acks == FILL_ACKS:
            return admit_copy(broker, scans.routes, budget, produce)
    routes = scans.routes
    for sent_name, topic_id, partitions in produce.sent_topics:
        key = topic_id if version >= TOPIC_IDS_VERSION else sent_name
        name, known = routes.topics.get(key) or (routes.name_of(key), _NO_ROUTES)
        if broker.authorizer.allows_everything or name is None or may_write(broker, request, _TOPIC, name):
            refusal = refusal_of(name, produce.acks, header.client_id == _ADMIN_CLIENT)
        else:
            refusal = _DENIED
        stop = faults if refusal is None else EVERYTHING
        sent = dict(partitions)  # of a repeated partition, the last records count
        listed, concerning, plain_memory = scans.of_topic(key, known, sent, stop, produce.batches)
        produce.topics.append((sent_name, topic_id, listed))
        memory += plain_memory
        for route, records in concerning:
            memory += _judge(broker, produce, route, records, stop, refusal, scans.work)
    if memory:
        time_ns, _ = request.conversion or (0, 0)  # of the rebuilt batches, whose memory is in the sum
        request.conversion = time_ns, memory
    if request.connection.refused_batches:
        _refuse_overtakers(produce)
    return produce


def _judge(
    broker: BrokerContext,
    produce: Produce,
    route: Route,
    records: Any,
    stop: int,
    refusal: ErrorCode | None,
    work: checks.Budget,
) -> int:
    """Decide on a batch whose scan has failed, or has found something of concern. Returns its `memory_bytes`."""
    batch = produce.batches[route]
    if isinstance(batch, Exception):
        produce.batches[route] = _refused(produce, route, records, batch, work)
        return 0
    if batch.traits & TRANSACTIONAL:
        produce.transactional[route] = records
    try:
        if batch.traits & (stop | route.concerns):
            if _fails_before_the_log(broker, produce, route, batch, refusal):
                return 0
            batch = _with_rules(produce.request, route, batch, work)
    except Exception as error:
        batch = _refused(produce, route, records, error, work)
    produce.batches[route] = batch
    return batch.memory_bytes


def _refuse_overtakers(produce: Produce) -> None:
    for key, route, records in produce.sent():
        log = route.log if route in produce.batches else None
        if log is not None and overtakes(produce.request.connection, key, records, log):
            produce.batches[route] = refused(records, ApiError(OVERTAKING))
            produce.costly.pop(route, None)


def _fails_before_the_log(
    broker: BrokerContext, produce: Produce, route: Route, batch: CheckedBatch, refusal: ErrorCode | None
) -> bool:
    """Note the batch's failure, if it has one. `refusal` is that of its topic."""
    records, traits, version = batch.data, batch.traits, produce.request.header.api_version
    if refusal is _DENIED:
        failure = AppendResult(_DENIED)
    elif route.error is not None:
        failure = AppendResult(route.error)
    elif traits & (MISFRAMED | _IS_ZSTD) and version >= _ONE_BATCH_VERSION and (fault := _fault_of(records, version)):
        failure = fault
    elif refusal is not None:
        failure = broker.replica_manager.appender.refuse(route.tp, refusal, len(records))
    else:
        return False
    produce.fail(route, failure)
    return True


def _fault_of(records: Any, version: int) -> AppendResult | None:
    magic, attributes = _MAGIC_AND_ATTRIBUTES(records) if len(records) >= HEADER_SIZE else (-1, 0)
    return first_batch_fault(records, len(records), attributes if magic == 2 else None, version)


def first_batch_fault(records: Any, size: int, attributes: int | None, version: int) -> AppendResult | None:
    """What version 3 and later refuse before the log is asked; as in Kafka the answer has a code without a text.

    That is anything but exactly one batch of the current format, and zstd before version 7. `attributes` are those of
    the first batch, None if it is no whole header of the current format.
    """
    if attributes is None:
        return AppendResult(ErrorCode.INVALID_RECORD)
    length = _INT(records, _LENGTH_AT)[0]
    if 0 <= length + LOG_OVERHEAD < size:
        return AppendResult(ErrorCode.INVALID_RECORD)
    if attributes & CODEC_MASK == _ZSTD and version < _ZSTD_VERSION:
        return AppendResult(ErrorCode.UNSUPPORTED_COMPRESSION_TYPE)
    return None


def _with_rules(request: Request, route: Route, batch: CheckedBatch, work: checks.Budget) -> CheckedBatch:
    """A scanned batch after the rules of its topic. Raises what `check_batch` raises."""
    if route.config is None:  # the append replaces this with the partition's own error
        return refused(batch.data, ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER))
    if (kept := parsed_of(request)) is not None:
        config, earlier = kept.checked.get(route.tp, (None, batch))
        batch = earlier if config is route.config else check_batch(batch.data, _CLIENT, route.config, work)
    elif batch.traits & route.concerns:
        batch = apply_rules(batch, _CLIENT, route.config, work)
    if batch.traits & REBUILT:
        request.converted(conversion_of(batch))
    return batch


def _refused(produce: Produce, route: Route, records: Any, error: Exception, work: checks.Budget) -> CheckedBatch:
    if scan(records, 0, EVERYTHING, work).traits & TRANSACTIONAL:
        produce.transactional[route] = records
    if isinstance(error, TooCostlyError):
        produce.costly[route] = records
    return refused(records, error)
