"""AlterShareGroupOffsets (key 91, version 0): set the start offsets of an empty share group (KIP-932).

All state of the named partitions is replaced. A group that does not exist is created.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import error_fields, require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.checks.origins import is_filling
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.alter_share_group_offsets import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition,
    AlterShareGroupOffsetsResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.reporting.audit import Change

_DENIED = ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _audit(call: Call[AlterShareGroupOffsetsRequest], response: AlterShareGroupOffsetsResponse) -> Iterator[Change]:
    codes = {
        (it.topic_name, each.partition_index): each.error_code for it in response.responses for each in it.partitions
    }
    for topic in call.request.topics:
        is_followed = is_filling(call, topic.topic_name)  # a standby sets these all the time
        for each in topic.partitions:
            code = codes.get((topic.topic_name, each.partition_index), response.error_code)
            details = {"topic": topic.topic_name, "partition": each.partition_index, "offset": each.start_offset}
            place = call.request.group_id, topic.topic_name, each.partition_index
            line = change("reset-offset", "group", call.request.group_id, code, **details)
            yield line._replace(routine=place if is_followed else None)


@api(ApiKey.ALTER_SHARE_GROUP_OFFSETS, versions=(0, 0), audit=Audit(_audit))
def handle(call: Call[AlterShareGroupOffsetsRequest]) -> None:
    require_kafka4(call, "Share groups")
    request = call.request
    require_group(call, Operation.READ, request.group_id)
    denied = {topic.topic_name for topic in request.topics if topic_error(call, topic.topic_name)}
    offsets = {
        TopicPartition(topic.topic_name, partition.partition_index): partition.start_offset
        for topic in request.topics
        if topic.topic_name not in denied
        for partition in topic.partitions
    }
    call.broker.group_coordinator.share.admin.alter_offsets(
        request.group_id, offsets, lambda outcome: call.respond(_response(call, denied, outcome))
    )


def _response(
    call: Call[AlterShareGroupOffsetsRequest], denied: set[str], outcome: Mapping[TopicPartition, ApiError] | ApiError
) -> AlterShareGroupOffsetsResponse:
    if isinstance(outcome, ApiError):
        return AlterShareGroupOffsetsResponse(**error_fields(outcome))
    ids = call.broker.metadata_cache.snapshot.topic_ids
    topics = []
    for topic in call.request.topics:
        name = topic.topic_name
        partitions = [
            AlterShareGroupOffsetsResponsePartition(
                partition_index=each.partition_index,
                **error_fields(_DENIED if name in denied else outcome.get(TopicPartition(name, each.partition_index))),
            )
            for each in topic.partitions
        ]
        topic_id = ZERO_UUID if name in denied else ids.get(name, ZERO_UUID)
        topics.append(AlterShareGroupOffsetsResponseTopic(topic_name=name, topic_id=topic_id, partitions=partitions))
    return AlterShareGroupOffsetsResponse(responses=topics)
