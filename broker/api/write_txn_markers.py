"""WriteTxnMarkers (key 27, versions 0-2): a transaction coordinator ends transactions on partitions led here.

Every marker becomes one control batch a partition, appended with acks=all. Markers in `__consumer_offsets` also decide
the offsets that were committed in the transaction. Needs ALTER or CLUSTER_ACTION on the cluster: an operator ends a
hanging transaction with the same request.

Versions: 1 flexible; 2 the transaction version, so that a late marker cannot end the next transaction (KIP-1228).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.replication.leader_appender import Place
from odradek.broker.replication.results import AppendResult, Write
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster_action
from odradek.broker.requests.checks.groups import may, partitions_of
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import QUICK_TRANSACTION_BYTES
from odradek.broker.requests.registry import Audit, Call, api, at_most
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.broker.security.broker_clients import is_broker
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)
from odradek.reporting.audit import Change

Errors = dict[TopicPartition, ErrorCode]
Finish = Callable[[Errors], None]


def error_form(call: Call[WriteTxnMarkersRequest], code: ErrorCode, message: str | None) -> WriteTxnMarkersResponse:
    """The same code for every partition of every marker."""
    return WriteTxnMarkersResponse(
        markers=_results((marker, dict.fromkeys(_partitions(marker), code)) for marker in call.request.markers)
    )


def _is_from_operator(call: Call[WriteTxnMarkersRequest]) -> bool:
    return not is_broker(call.broker.config, call.broker.authorizer, call.connection, call.header.client_id)


def _audit(call: Call[WriteTxnMarkersRequest], response: WriteTxnMarkersResponse) -> Iterator[Change]:
    codes = {(it.producer_id, tp): each.error_code for it in response.markers for tp, each in partitions_of(it.topics)}
    for marker in call.request.markers:
        action = "commit-transaction" if marker.transaction_result else "abort-transaction"
        for tp in _partitions(marker):
            code = codes[marker.producer_id, tp]
            yield change(action, "topic", tp.topic, code, partition=tp.partition, producer_id=marker.producer_id)


@api(
    ApiKey.WRITE_TXN_MARKERS,
    versions=(0, 2),
    audit=Audit(_audit, _is_from_operator),
    kafka4_from=2,
    error_form=error_form,
    is_quick=at_most(QUICK_TRANSACTION_BYTES),
)
def handle(call: Call[WriteTxnMarkersRequest]) -> WriteTxnMarkersResponse | None:
    """Append the markers; answered when all are replicated or have failed."""
    broker, markers = call.broker, call.request.markers
    if not may(call, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False):
        require_cluster_action(call)
    call.exempt()
    if not markers:
        return WriteTxnMarkersResponse()

    def respond(results: dict[int, Errors]) -> None:
        call.respond(WriteTxnMarkersResponse(markers=_results(zip(markers, results.values(), strict=True))))

    timeout_ms = call.connection.patience_ms = broker.config.get_int("request.timeout.ms")
    writes: list[Write] = []
    places: dict[TopicPartition, Place] = {}

    def add(index: int, finish: Finish) -> None:
        writes.append(_write_of(broker, markers[index], places, timeout_ms, finish))

    gather(range(len(markers)), add, respond)
    appender = broker.replica_manager.appender
    # A coordinator that has lost its connection repeats the markers. Ours might then end the next transaction.
    waits = appender.append(writes, AppendOrigin.COORDINATOR, is_given_up=lambda: call.is_gone)
    appender.await_replicas(writes, waits, partial(_on_replicated, broker))
    return None


def _write_of(
    broker: BrokerContext,
    marker: WritableTxnMarker,
    places: dict[TopicPartition, Place],
    timeout_ms: int,
    finish: Finish,
) -> Write:
    """The write of one transaction marker to its partitions.

    The markers of a request share their `places`, and so their writes to the logs.
    """
    kind = ControlType.COMMIT if marker.transaction_result else ControlType.ABORT
    content = EndTxnMarker(kind, marker.coordinator_epoch)
    batch = bytes(build_end_txn_marker(marker.producer_id, marker.producer_epoch, content, broker.clock.wall_ms()))
    write = Write(ALL_REPLICAS, timeout_ms, (marker, finish))
    write.transaction_version = marker.transaction_version
    config = None
    for tp in _partitions(marker):
        place = places.get(tp) or places.setdefault(tp, Place(tp, broker.replica_manager.partitions))
        if (log := place.log) is None:
            write.fail(place, AppendResult(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))
            continue
        if log.config is not config:  # the partitions of a topic share the check
            config, checked = log.config, place.check(batch, AppendOrigin.COORDINATOR)
        write.batches[place] = checked
    return write


def _on_replicated(broker: BrokerContext, writes: Sequence[Write]) -> None:
    for write in writes:
        marker, finish = write.sender
        errors = {place.tp: error for place, (_, error, *_) in write.rows.items()}
        decided = {
            place.tp.partition: partial(_is_later, broker, marker.producer_id, place.tp, result.base_offset)
            for place in write.rows
            if place.tp.topic == OFFSETS_TOPIC and not (result := write.result(place)).error
        }
        if decided:
            # The response lets the next transaction begin, whose offsets must not be decided with these.
            complete = broker.group_coordinator.on_markers
            complete(marker.producer_id, decided, marker.transaction_result, partial(finish, errors))
        else:
            finish(errors)


def _is_later(broker: BrokerContext, producer_id: int, tp: TopicPartition, marker_offset: int, offset: int) -> bool:
    """Whether the producer's batch at `offset` belongs to a transaction after the marker's.

    The append to another partition can outlast the request, its repetition and the transaction.
    """
    if offset >= 0:
        return offset > marker_offset
    log = broker.replica_manager.partitions.get_log(tp)
    entry = None if log is None else log.producers.last_entry(producer_id)  # lock-free: one look-up
    return entry is not None and entry.current_txn_first_offset is not None


def _partitions(marker: WritableTxnMarker) -> list[TopicPartition]:
    return [TopicPartition(topic.name, index) for topic in marker.topics for index in topic.partition_indexes]


def _results(outcomes: Iterable[tuple[WritableTxnMarker, Errors]]) -> list[WritableTxnMarkerResult]:
    """One answer for each producer and in it each partition once, whatever the request repeats: coordinators look
    outcomes up by producer."""
    merged: dict[int, Errors] = {}
    for marker, errors in outcomes:
        merged.setdefault(marker.producer_id, {}).update(errors)
    return [_result(producer_id, errors) for producer_id, errors in merged.items()]


def _result(producer_id: int, errors: Errors) -> WritableTxnMarkerResult:
    topics: dict[str, list[WritableTxnMarkerPartitionResult]] = {}
    for tp, error in errors.items():
        topics.setdefault(tp.topic, []).append(
            WritableTxnMarkerPartitionResult(partition_index=tp.partition, error_code=error)
        )
    return WritableTxnMarkerResult(
        producer_id=producer_id,
        topics=[WritableTxnMarkerTopicResult(name=name, partitions=partitions) for name, partitions in topics.items()],
    )
