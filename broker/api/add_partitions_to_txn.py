"""AddPartitionsToTxn (key 24, versions 0-5).

Versions 0 to 3 come from producers and add partitions to their transaction before the first record goes there.
Versions 4 and 5 come from brokers, for many transactions at once, to verify only or, in transaction version 2, to add
(KIP-890); they need CLUSTER_ACTION and their topics are not authorised again.

Versions: 1 a throttled client waits by itself (KIP-219); 2 PRODUCER_FENCED in place of INVALID_PRODUCER_EPOCH;
3 flexible; 4 brokers' requests for many transactions, and verification only (KIP-890); 5 TRANSACTION_ABORTABLE.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import filterfalse

from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.transactions.coordinator import ExpectedProducer
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.contract import QUICK_TRANSACTION_BYTES
from odradek.broker.requests.holds.transactions import ask_coordinator
from odradek.broker.requests.registry import Call, api, at_most
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.add_partitions_to_txn import (
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
)

Errors = dict[TopicPartition, ErrorCode]

_VERIFICATION_METRICS = ("AddPartitionsToTxnVerification",)


def error_form(
    call: Call[AddPartitionsToTxnRequest], code: ErrorCode, message: str | None
) -> AddPartitionsToTxnResponse:
    """The same code for every partition (versions below 4) or at the top."""
    if call.version < 4:
        topics = _entry_by_entry(call.request.v3_and_below_topics, code)
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics)
    return AddPartitionsToTxnResponse(error_code=code)


@api(
    ApiKey.ADD_PARTITIONS_TO_TXN,
    versions=(0, 5),
    audit=None,
    error_form=error_form,
    is_quick=at_most(QUICK_TRANSACTION_BYTES),
)
def handle(call: Call[AddPartitionsToTxnRequest]) -> AddPartitionsToTxnResponse | None:
    """Add or verify partitions; answers once the change is replicated."""
    if call.version < 4:
        return _handle_client(call)
    require(call, Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME)
    call.connection.patience_ms = call.broker.config.get_int("request.timeout.ms")
    transactions = call.request.transactions
    if not transactions:
        return AddPartitionsToTxnResponse()
    if all(transaction.verify_only for transaction in transactions):
        call.raw.metric_names = _VERIFICATION_METRICS
    gather(
        range(len(transactions)),
        partial(_add_or_verify, call),
        lambda results: call.respond(AddPartitionsToTxnResponse(results_by_transaction=list(results.values()))),
    )
    return None


def _add_or_verify(
    call: Call[AddPartitionsToTxnRequest], index: int, on_done: Callable[[AddPartitionsToTxnResult], None]
) -> None:
    broker, transaction = call.broker, call.request.transactions[index]
    name, wanted = transaction.transactional_id, _partitions(transaction.topics)
    producer = ExpectedProducer(transaction.producer_id, transaction.producer_epoch)

    def finish(topic_results: list[AddPartitionsToTxnTopicResult]) -> None:
        on_done(AddPartitionsToTxnResult(transactional_id=name, topic_results=topic_results))

    def added(error: ErrorCode) -> None:
        finish(_entry_by_entry(transaction.topics, error))

    if unknown := [tp for tp in wanted if not broker.metadata_cache.contains(tp.topic, tp.partition)]:
        finish(_topic_results(_refused(wanted, dict.fromkeys(unknown, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION))))
    elif transaction.verify_only:
        finish(_topic_results(broker.txn_coordinator.verify_partitions(name, producer, wanted)))
    else:
        broker.txn_coordinator.add_partitions(name, producer, frozenset(wanted), added, by_broker=True)


def _handle_client(call: Call[AddPartitionsToTxnRequest]) -> AddPartitionsToTxnResponse | None:
    request, broker = call.request, call.broker
    transactional_id = request.v3_and_below_transactional_id
    wanted = _partitions(request.v3_and_below_topics)
    require(call, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, transactional_id)
    faults: Errors = {}
    for topic in request.v3_and_below_topics:
        name, indexes = topic.name, topic.partitions
        if indexes and (name in INTERNAL_TOPICS or not may(call, Operation.WRITE, ResourceType.TOPIC, name)):
            error = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        else:
            known = broker.metadata_cache.snapshot.topics.get(name, ())
            error, indexes = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, list(filterfalse(known.__contains__, indexes))
        for index in indexes:
            faults[TopicPartition(name, index)] = error
    if faults:
        return AddPartitionsToTxnResponse(results_by_topic_v3_and_below=_topic_results(_refused(wanted, faults)))

    def respond(error: ErrorCode) -> None:
        if call.version < 2 and error is ErrorCode.PRODUCER_FENCED:
            error = ErrorCode.INVALID_PRODUCER_EPOCH
        topics = _entry_by_entry(request.v3_and_below_topics, error)
        call.respond(AddPartitionsToTxnResponse(results_by_topic_v3_and_below=topics))

    producer = ExpectedProducer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch)
    add = partial(broker.txn_coordinator.add_partitions, transactional_id, producer, frozenset(wanted))
    ask_coordinator(call, transactional_id, add, respond)
    return None


def _partitions(topics: list[AddPartitionsToTxnTopic]) -> list[TopicPartition]:
    return [TopicPartition(topic.name, partition) for topic in topics for partition in topic.partitions]


def _refused(wanted: list[TopicPartition], faults: Errors) -> Errors:
    """The errors of a request with a faulty partition: its fault, and OPERATION_NOT_ATTEMPTED for the others."""
    return {tp: faults.get(tp, ErrorCode.OPERATION_NOT_ATTEMPTED) for tp in wanted}


def _entry_by_entry(topics: list[AddPartitionsToTxnTopic], error: ErrorCode) -> list[AddPartitionsToTxnTopicResult]:
    """One code for all of them, in the shape of the request, also where that names a partition twice."""
    return [
        AddPartitionsToTxnTopicResult(
            name=topic.name,
            results_by_partition=[
                AddPartitionsToTxnPartitionResult(partition_index=index, partition_error_code=error)
                for index in topic.partitions
            ],
        )
        for topic in topics
    ]


def _topic_results(errors: Errors) -> list[AddPartitionsToTxnTopicResult]:
    """The response's results by topic, with each topic and each partition once."""
    by_topic: dict[str, list[AddPartitionsToTxnPartitionResult]] = {}
    for tp, error in errors.items():
        by_topic.setdefault(tp.topic, []).append(
            AddPartitionsToTxnPartitionResult(partition_index=tp.partition, partition_error_code=error)
        )
    return [
        AddPartitionsToTxnTopicResult(name=name, results_by_partition=partitions)
        for name, partitions in by_topic.items()
    ]
