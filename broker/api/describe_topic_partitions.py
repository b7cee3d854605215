"""DescribeTopicPartitions (key 75, version 0): the partitions of topics, a page at a time (KIP-966).

Topics come in the order of their names, starting at the request's cursor; an empty list means all that the caller may
describe. A page holds as many partitions as the request and `max.request.partition.size.limit` allow, and at least one.
Topics that the caller named but may not describe come last. Under Apache Kafka's controller there are no eligible
leader replicas.
"""

from __future__ import annotations

from collections.abc import Iterable

from odradek.broker.api.metadata import partition_answers
from odradek.broker.cluster.metadata_cache import MetadataSnapshot, Partitions
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType, authorized_operations
from odradek.controller.topic_names import INTERNAL_TOPICS, topic_name_fault
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_topic_partitions import (
    Cursor,
    DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse,
    DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
)
from odradek.network.protocol.messages.metadata import MetadataResponse
from odradek.network.protocol.replica_tags import Standing

_Call = Call[DescribeTopicPartitionsRequest]


def _error_form(call: _Call, code: ErrorCode, message: str | None) -> DescribeTopicPartitionsResponse:
    return DescribeTopicPartitionsResponse(topics=[_failed(topic.name, code) for topic in call.request.topics])


@api(
    ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    versions=(0, 0),
    audit=None,
    error_form=_error_form,
    needs_brokers=True,
    kafka4_from=0,
)
def handle(call: _Call) -> DescribeTopicPartitionsResponse:
    request, snapshot = call.request, call.broker.metadata_cache.snapshot
    named = {topic.name for topic in request.topics}
    start = request.cursor or Cursor()
    if start.partition_index < 0 or (named and request.cursor is not None and start.topic_name not in named):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    names = sorted(name for name in named or snapshot.topics if name >= start.topic_name)
    if not named:
        visible = (name for name in names if may(call, Operation.DESCRIBE, ResourceType.TOPIC, name, explicit=False))
        return _page(call, snapshot, visible, start)
    allowed = {name: may(call, Operation.DESCRIBE, ResourceType.TOPIC, name) for name in names}
    response = _page(call, snapshot, (name for name in names if allowed[name]), start)
    response.topics.extend(_failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED) for name in names if not allowed[name])
    return response


def _page(
    call: _Call, snapshot: MetadataSnapshot, names: Iterable[str], start: Cursor
) -> DescribeTopicPartitionsResponse:
    """Describe topics until the page is full. `names` is read no further than that."""
    limit = call.broker.config.get_int("max.request.partition.size.limit")
    room = max(1, min(limit, call.request.response_partition_limit))
    response = DescribeTopicPartitionsResponse()
    for name in names:
        if not room:
            response.next_cursor = Cursor(topic_name=name, partition_index=0)
            break
        topic = _topic(call, snapshot, name)
        response.topics.append(topic)
        partitions = snapshot.topics.get(name, {})
        first = start.partition_index if name == start.topic_name else 0
        indexes = sorted(index for index in partitions if index >= first)
        topic.partitions = _partitions(call, snapshot, name, {index: partitions[index] for index in indexes[:room]})
        if len(indexes) > room:
            response.next_cursor = Cursor(topic_name=name, partition_index=indexes[room])
            break
        room -= len(indexes)
    return response


def _topic(call: _Call, snapshot: MetadataSnapshot, name: str) -> DescribeTopicPartitionsResponseTopic:
    """The entry of a topic that the caller may describe, without its partitions."""
    error = ErrorCode.NONE
    if name not in snapshot.topics:
        is_valid = topic_name_fault(name) is None
        error = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if is_valid else ErrorCode.INVALID_TOPIC_EXCEPTION
    operations = authorized_operations(call.broker.authorizer, call.connection, ResourceType.TOPIC, name)
    return DescribeTopicPartitionsResponseTopic(
        error_code=error,
        name=name,
        topic_id=snapshot.topic_id(name),
        is_internal=name in INTERNAL_TOPICS,
        topic_authorized_operations=operations,
    )


def _partitions(
    call: _Call, snapshot: MetadataSnapshot, topic: str, partitions: Partitions
) -> list[DescribeTopicPartitionsResponsePartition]:
    """Describe partitions as Metadata does, except that a partition without a leader has no error."""
    answers = partition_answers(snapshot, partitions, call.connection.listener_name, MetadataResponse.MAX_VERSION)
    standings = (snapshot.standings.get(TopicPartition(topic, each.partition_index), Standing()) for each in answers)
    return [
        DescribeTopicPartitionsResponsePartition(
            partition_index=each.partition_index,
            leader_id=each.leader_id,
            leader_epoch=each.leader_epoch,
            replica_nodes=each.replica_nodes,
            isr_nodes=each.isr_nodes,
            eligible_leader_replicas=standing.eligible,
            last_known_elr=standing.last_known,
            offline_replicas=each.offline_replicas,
        )
        for each, standing in zip(answers, standings, strict=True)
    ]


def _failed(name: str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic:
    return DescribeTopicPartitionsResponseTopic(error_code=error, name=name)
