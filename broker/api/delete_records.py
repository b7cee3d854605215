"""DeleteRecords (key 21, versions 0-2): raise the log start of partitions; offset -1 means the high watermark.

Answered when every live replica has stored its own log start, and ZooKeeper has it for the others; or with
REQUEST_TIMED_OUT. A request without topics can carry `GiveUp`, for `odradek log give-up`.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from odradek.broker.replication.health import only_copies
from odradek.broker.replication.results import DeleteRecordsResult
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import partitions_of
from odradek.broker.requests.checks.origins import is_filling
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import is_repartition
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsResponse,
    DeleteRecordsTopicResult,
)
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, carried, tags_of
from odradek.reporting.audit import Change


def _error_form(call: Call[DeleteRecordsRequest], code: ErrorCode, message: str | None) -> DeleteRecordsResponse:
    return DeleteRecordsResponse(
        topics=[
            DeleteRecordsTopicResult(
                name=topic.name,
                partitions=[
                    DeleteRecordsPartitionResult(partition_index=p.partition_index, low_watermark=-1, error_code=code)
                    for p in topic.partitions
                ],
            )
            for topic in call.request.topics
        ]
    )


def _give_up(call: Call[DeleteRecordsRequest], asked: GiveUp) -> None:
    def respond(outcome: GivenUp) -> None:
        call.respond(DeleteRecordsResponse(unknown_tags=tags_of(outcome)))

    broker = call.broker
    assert broker.replica_manager.repairs is not None
    slots, held = broker.replica_manager.partitions, broker.replica_manager.log_manager.incomplete.held
    missing = only_copies.without_logs(slots.online(), broker.metadata_cache.snapshot)
    missing = [it for it in missing if asked.is_for_missing or it.topic_partition == (asked.topic, asked.partition)]
    call.found |= {each.topic_partition: "end" if each.topic_partition in held else "all" for each in missing}
    topics = {each.topic_partition.topic for each in missing} if asked.is_for_missing else {asked.topic}
    if not all(broker.authorizer.authorize(call.connection, Operation.DELETE, ResourceType.TOPIC, it) for it in topics):
        respond(GivenUp(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED))
    elif asked.is_for_missing or missing:
        if missing:
            with slots.state_change_lock:
                only_copies.give_up(missing)
            broker.zk.propagate_log_dir_failure(broker.broker_id)  # any controller then repeats its LeaderAndIsr
        respond(GivenUp())
    else:
        broker.replica_manager.repairs.give_up(asked, respond)


def _may_delete(call: Call[DeleteRecordsRequest], topic: str) -> bool:
    """Whether the caller has `Delete`, or else `Alter` and `AlterConfigs` on a topic that is being filled.

    `Alter` is not enough, because a writer can mark any topic with it. `AlterConfigs` could delete by retention.
    """
    authorize = partial(call.broker.authorizer.authorize, call.connection, resource=ResourceType.TOPIC, name=topic)
    of_fillers = Operation.ALTER, Operation.ALTER_CONFIGS
    may_fill = is_filling(call, topic) and all(authorize(it, explicit=False) for it in of_fillers)
    return may_fill or authorize(Operation.DELETE)


def _audit(call: Call[DeleteRecordsRequest], response: DeleteRecordsResponse) -> Iterator[Change]:
    if not call.request.topics and (given_up := carried(call.request, GiveUp)) is not None:
        yield from _losses(
            call, given_up, carried(response, GivenUp) or GivenUp(error_code=ErrorCode.REQUEST_TIMED_OUT)
        )
    asked = dict(partitions_of(call.request.topics))
    for tp, each in partitions_of(response.topics):
        code, start = each.error_code, call.found.get(tp)
        if code or start is None or each.low_watermark > start:
            before = asked[tp].offset if code else each.low_watermark
            found = change(
                "delete-records", "topic", tp.topic, code, partition=tp.partition, before=before, previous=start
            )
            is_routine = is_repartition(tp.topic) or is_filling(call, tp.topic)  # a copy follows its source's start
            yield found._replace(routine=tp if is_routine else None)


def _losses(call: Call[DeleteRecordsRequest], asked: GiveUp, outcome: GivenUp) -> Iterator[Change]:
    code = outcome.error_code
    if asked.is_for_missing or call.found:
        for (topic, partition), lost in call.found.items():
            yield change("give-up", "topic", topic, code, partition=partition, offsets=lost)
    elif code or outcome.offsets:
        offsets = [[each.start, each.end - 1] for each in outcome.offsets]
        yield change("give-up", "topic", asked.topic, code, partition=asked.partition, offsets=offsets or None)


@api(ApiKey.DELETE_RECORDS, versions=(0, 2), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[DeleteRecordsRequest]) -> None:
    request, broker = call.request, call.broker
    if not request.topics and (given_up := carried(request, GiveUp)) is not None:
        _give_up(call, given_up)
        return
    failed: dict[TopicPartition, DeleteRecordsResult] = {}
    offsets: dict[TopicPartition, int] = {}
    for topic in request.topics:
        allowed = _may_delete(call, topic.name)
        for partition in topic.partitions:
            tp = TopicPartition(topic.name, partition.partition_index)
            if not allowed:
                failed[tp] = DeleteRecordsResult(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
            elif not broker.metadata_cache.contains(tp.topic, tp.partition):
                failed[tp] = DeleteRecordsResult(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            else:
                offsets[tp] = partition.offset
                if (log := broker.replica_manager.partitions.get_log(tp)) is not None:
                    call.found[tp] = log.log_start_offset

    def respond(results: dict[TopicPartition, DeleteRecordsResult]) -> None:
        topics: dict[str, list[DeleteRecordsPartitionResult]] = {}
        for tp, result in {**failed, **results}.items():
            topics.setdefault(tp.topic, []).append(
                DeleteRecordsPartitionResult(
                    partition_index=tp.partition, low_watermark=result.low_watermark, error_code=result.error
                )
            )
        call.respond(
            DeleteRecordsResponse(
                topics=[DeleteRecordsTopicResult(name=name, partitions=parts) for name, parts in topics.items()]
            )
        )

    if offsets:
        broker.replica_manager.delete_records(request.timeout_ms, offsets, respond)
    else:
        respond({})
