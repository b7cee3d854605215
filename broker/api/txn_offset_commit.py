"""TxnOffsetCommit (key 28, versions 0-6): offsets that take effect when the producer's transaction commits.

Versions: 1 a throttled client waits by itself (KIP-219); 2 leader epochs, and COORDINATOR_LOAD_IN_PROGRESS; 3 flexible,
the member and its generation, so that zombies are refused (KIP-447); 4 TRANSACTION_ABORTABLE (KIP-890); 5 transaction
version 2: the commit adds the group to the transaction; 6 topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH
(KIP-1319).
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.broker.coordinators.append_errors import Caller, told
from odradek.broker.coordinators.batch_verification import Question
from odradek.broker.coordinators.groups.group_offsets import Committer, OffsetAndMetadata, TransactionalProducer
from odradek.broker.coordinators.groups.offsets.commits import Offsets, Results
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.groups import by_topic, require_group, sort_out
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.txn_offset_commit import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

_ADDS_GROUP_VERSION = 5
_TOPIC_IDS_VERSION = 6
# An error, the first version that has it, and what earlier versions get.
_NEWER_ERRORS = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: (2, ErrorCode.COORDINATOR_NOT_AVAILABLE),
    ErrorCode.TRANSACTION_ABORTABLE: (4, ErrorCode.INVALID_TXN_STATE),
    ErrorCode.GROUP_ID_NOT_FOUND: (6, ErrorCode.ILLEGAL_GENERATION),
    ErrorCode.STALE_MEMBER_EPOCH: (6, ErrorCode.ILLEGAL_GENERATION),
}


def _error_form(call: Call[TxnOffsetCommitRequest], code: ErrorCode, message: str | None) -> TxnOffsetCommitResponse:
    return _response(call, {}, code)


@api(ApiKey.TXN_OFFSET_COMMIT, versions=(0, 6), audit=None, kafka4_from=5, error_form=_error_form)
def handle(call: Call[TxnOffsetCommitRequest]) -> None:
    request = call.request
    require(call, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, request.transactional_id)
    require_group(call, Operation.READ, request.group_id)
    if departures := call.broker.group_coordinator.departures:
        departures.note(Sign.OTHER, call.connection, request.group_id, request.member_id)
    now, snapshot = call.broker.clock.wall_ms(), call.broker.metadata_cache.snapshot
    topics = request.topics
    if call.version >= _TOPIC_IDS_VERSION:
        for topic in topics:
            topic.name = snapshot.topic_names.get(topic.topic_id, "")
        topics = [topic for topic in topics if topic.name]
    accepted, refused = sort_out(call, topics, snapshot)
    offsets: Offsets = {
        name: OffsetAndMetadata(
            partition.committed_offset,
            partition.committed_leader_epoch,
            partition.committed_metadata or "",
            now,
            topic_id=snapshot.topic_id(name.topic),
        )
        for name, partition in accepted.items()
    }

    def respond(results: Results) -> None:
        call.respond(_response(call, {**refused, **results}, ErrorCode.UNKNOWN_TOPIC_ID))

    if not offsets:
        respond({})
        return
    adds_group = call.version >= _ADDS_GROUP_VERSION
    committer = Committer(
        request.group_id, request.member_id, request.group_instance_id, request.generation_id, knows_epochs=adds_group
    )
    producer = TransactionalProducer(request.producer_id, request.producer_epoch, request.transactional_id)

    def commit(error: ErrorCode) -> None:
        if error is ErrorCode.NONE:
            call.broker.group_coordinator.offsets.commit_in_transaction(committer, producer, offsets, respond)
        else:
            respond(dict.fromkeys(offsets, error))

    if adds_group:
        _add_group(call, commit)
    else:
        commit(ErrorCode.NONE)


def _add_group(call: Call[TxnOffsetCommitRequest], proceed: Callable[[ErrorCode], None]) -> None:
    """Add the group's partition of the offsets topic to the transaction, unless that is open there.

    This must precede the commit. The group keeps pending offsets by producer id, and until the partition can be added,
    those of the previous transaction may still wait for their marker.
    """
    request, broker = call.request, call.broker
    tp = TopicPartition(OFFSETS_TOPIC, broker.group_coordinator.partition_for(request.group_id))
    log = broker.replica_manager.partitions.get_log(tp)
    if log is None:
        proceed(ErrorCode.NOT_COORDINATOR)
    elif log.has_ongoing_transaction(request.producer_id, request.producer_epoch):
        proceed(ErrorCode.NONE)
    else:
        broker.partition_adder.add(
            Question(
                request.transactional_id,
                request.producer_id,
                request.producer_epoch,
                [tp],
                lambda errors: proceed(told(Caller.OFFSET_COMMIT, errors[tp])),
            )
        )


def _response(call: Call[TxnOffsetCommitRequest], results: Results, otherwise: ErrorCode) -> TxnOffsetCommitResponse:
    """Each topic and each partition once, whatever the request repeats. `otherwise` is for those without a result."""
    ids = {topic.name: topic.topic_id for topic in call.request.topics}
    topics = {(name, ids[name]): dict(errors) for name, errors in by_topic(results)}
    for topic in call.request.topics:
        for partition in topic.partitions:
            topics.setdefault((topic.name, topic.topic_id), {}).setdefault(partition.partition_index, otherwise)

    def shown(error: ErrorCode) -> ErrorCode:
        since, older = _NEWER_ERRORS.get(error, (0, error))
        return error if call.version >= since else older

    return TxnOffsetCommitResponse(
        topics=[
            TxnOffsetCommitResponseTopic(
                name=name,
                topic_id=topic_id,
                partitions=[
                    TxnOffsetCommitResponsePartition(partition_index=index, error_code=shown(error))
                    for index, error in errors.items()
                ],
            )
            for (name, topic_id), errors in topics.items()
        ]
    )
