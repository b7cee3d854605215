"""WriteTxnMarkers (key 27, versions 0-2): a transaction coordinator ends transactions on partitions led here.

Every marker becomes one control batch a partition, appended with acks=all. Markers in `__consumer_offsets` also decide
the offsets that were committed in the transaction. Needs ALTER or CLUSTER_ACTION on the cluster: an operator ends a
hanging transaction with the same request.

Versions: 1 flexible; 2 the transaction version, so that a late marker cannot end the next transaction (KIP-1228).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.replication.leader_appender import Write
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.checks.cluster_action import require_cluster_action
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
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

Errors = dict[TopicPartition, ErrorCode]
Finish = Callable[[Errors], None]


def error_form(call: Call[WriteTxnMarkersRequest], code: ErrorCode, message: str | None) -> WriteTxnMarkersResponse:
    """The same code for every partition of every marker."""
    return WriteTxnMarkersResponse(
        markers=_results((marker, dict.fromkeys(_partitions(marker), code)) for marker in call.request.markers)
    )


@api(ApiKey.WRITE_TXN_MARKERS, versions=(0, 2), kafka4_from=2, error_form=error_form)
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

    writes: list[Write] = []
    gather(range(len(markers)), lambda index, finish: writes.append(_write_of(call, markers[index], finish)), respond)
    timeout_ms = call.connection.patience_ms = broker.config.get_int("request.timeout.ms")
    # A coordinator that has lost its connection repeats the markers. Ours might then end the next transaction.
    broker.replica_manager.appender.append_writes(
        timeout_ms,
        ALL_REPLICAS,
        writes,
        AppendOrigin.COORDINATOR,
        allows_internal=True,
        is_given_up=lambda: call.is_gone,
    )
    return None


def _write_of(call: Call[WriteTxnMarkersRequest], marker: WritableTxnMarker, finish: Finish) -> Write:
    broker = call.broker
    kind = ControlType.COMMIT if marker.transaction_result else ControlType.ABORT
    content = EndTxnMarker(kind, marker.coordinator_epoch)
    batch = bytes(build_end_txn_marker(marker.producer_id, marker.producer_epoch, content, broker.clock.wall_ms()))
    errors: Errors = {}
    entries: dict[TopicPartition, bytes] = {}
    for tp in _partitions(marker):
        if broker.replica_manager.partitions.get_log(tp) is None:
            errors[tp] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        else:
            entries[tp] = batch

    def is_later(tp: TopicPartition, marker_offset: int, batch_offset: int) -> bool:
        """The append to another partition can outlast the request, its repetition and the transaction."""
        if batch_offset >= 0:
            return batch_offset > marker_offset
        log = broker.replica_manager.partitions.get_log(tp)
        entry = None if log is None else log.producers.last_entry(marker.producer_id)  # lock-free: one look-up
        return entry is not None and entry.current_txn_first_offset is not None

    def appended(appends: Mapping[TopicPartition, PartitionAppendResult]) -> None:
        for tp, result in appends.items():
            errors[tp] = result.error
        decided = {
            tp.partition: partial(is_later, tp, result.base_offset)
            for tp, result in appends.items()
            if tp.topic == OFFSETS_TOPIC and result.error is ErrorCode.NONE
        }
        complete = broker.group_coordinator.on_markers
        if decided:
            # The response lets the next transaction begin, whose offsets must not be decided with these.
            complete(marker.producer_id, decided, marker.transaction_result, lambda: finish(errors))
        else:
            finish(errors)

    return Write(entries, appended, {}, marker.transaction_version)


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
